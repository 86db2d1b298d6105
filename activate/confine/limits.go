package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// Limits are what the processes of one start may take together. 0: no limit.
type Limits struct {
	Memory int64 `json:"memory,omitempty"` // bytes, those that are swapped out too
	CPU    int64 `json:"cpu,omitempty"`    // thousandths of a processor
	Tasks  int64 `json:"tasks,omitempty"`  // processes and threads
	File   int64 `json:"file,omitempty"`   // bytes of a single file
	// NoCore disables core dumps.
	NoCore bool `json:"no_core,omitempty"`
	// KillsOne lets the other processes live when the kernel kills one for lack of memory.
	KillsOne bool `json:"-"`
	// MemoryOnlyByGroup leaves the memory unlimited on a machine without the memory controller. Otherwise each process gets
	// the limit as RLIMIT_DATA, which also counts memory that was reserved and never used.
	MemoryOnlyByGroup bool `json:"-"`
}

const period = 100_000 // microseconds in which a share of a processor is measured; the kernel's default

// quota returns the microseconds of each period.
func (l Limits) quota() int64 { return max(l.CPU*period/1000, 1000) }

// setting is one file of a group.
type setting struct {
	controller, file, value string
	optional                bool // not every kernel has it
}

// inVersion2 returns the settings for the limits, in the order in which to write them. inVersion1 does the same for version 1.
func (l Limits) inVersion2() (list []setting) {
	if l.Memory > 0 {
		list = append(list, setting{"memory", "memory.max", text(l.Memory), false}, setting{"memory", "memory.swap.max", "0", true})
	}
	together := "1" // a partly killed service is in an untested state
	if l.KillsOne {
		together = "0"
	}
	list = append(list, setting{"memory", "memory.oom.group", together, true})
	if l.Tasks > 0 {
		list = append(list, setting{"pids", "pids.max", text(l.Tasks), false})
	}
	if l.CPU > 0 {
		list = append(list, setting{"cpu", "cpu.max", fmt.Sprintf("%d %d", l.quota(), period), false})
	}
	return list
}

func (l Limits) inVersion1() (list []setting) {
	if l.Memory > 0 {
		list = append(list, setting{"memory", "memory.limit_in_bytes", text(l.Memory), false}, setting{"memory", "memory.memsw.limit_in_bytes", text(l.Memory), true})
	}
	if l.Tasks > 0 {
		list = append(list, setting{"pids", "pids.max", text(l.Tasks), false})
	}
	if l.CPU > 0 {
		list = append(list, setting{"cpu", "cpu.cfs_period_us", text(period), false}, setting{"cpu", "cpu.cfs_quota_us", text(l.quota()), false})
	}
	return list
}

func text(n int64) string { return strconv.FormatInt(n, 10) }

// set writes to a file of a group. os.WriteFile would also truncate it and have it polled, which costs more than the write.
func set(path, value string) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			_, err = unix.Write(fd, []byte(value))
		}
		unix.Close(fd)
	}
	if err != nil {
		return &fs.PathError{Op: "write", Path: path, Err: err}
	}
	return nil
}

// limit makes the directories of version 1, and writes the limits.
func (g *Group) limit() error {
	for c, dir := range g.old {
		if unix.Mkdir(dir, 0o755) == nil { // the usual case, in one call
			continue
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("create a control group for %s: %w", c, err)
		}
	}
	write := func(dir string, s setting) error {
		err := set(filepath.Join(dir, s.file), s.value)
		if err != nil && !(s.optional && errors.Is(err, os.ErrNotExist)) {
			return fmt.Errorf("set the resource limits of the service: %w", err)
		}
		return nil
	}
	for _, s := range g.limits.inVersion2() {
		if slices.Contains(g.holds, s.controller) {
			if err := write(g.dir, s); err != nil {
				return err
			}
		}
	}
	for _, s := range g.limits.inVersion1() {
		if dir := g.old[s.controller]; dir != "" {
			if err := write(dir, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// User is the user and group of a start's processes, which no other process has. A nil *User means the user of this process.
type User struct{ UID, GID uint32 }

// Stops reports whether a new process must be stopped until Admit has been called for it. The caller is within Fork.
func (g *Group) Stops(u *User) bool {
	return len(g.old) > 1 || len(g.old) == 1 && !g.counted || len(g.rlimits(u)) > 0
}

// Admit applies the limits that the fork could not apply to a process that has not run yet. No other goroutine may wait
// for children meanwhile.
func (g *Group) Admit(pid int, u *User) error {
	for _, c := range controllers {
		if dir := g.old[c]; dir != "" && (c != "pids" || !g.counted) {
			if err := set(filepath.Join(dir, "cgroup.procs"), strconv.Itoa(pid)); err != nil {
				return fmt.Errorf("enter control group for %s: %w", c, err)
			}
		}
	}
	for which, most := range g.rlimits(u) {
		err := unix.Prlimit(pid, which, &unix.Rlimit{Cur: most, Max: most}, nil)
		if errors.Is(err, unix.EPERM) && u != nil { // in containers root may often limit only what is the same user's
			err = u.limit(pid, which, most)
		}
		if err != nil {
			return fmt.Errorf("set the resource limits of the service: %w", err)
		}
	}
	return nil
}

// limit runs the program prlimit as the user. If a thread of the keeper became the user, that user's processes could
// kill the keeper and so all services. If prlimit is not installed, the limit is not applied.
func (u *User) limit(pid, which int, most uint64) error {
	name := map[int]string{unix.RLIMIT_FSIZE: "fsize", unix.RLIMIT_DATA: "data", unix.RLIMIT_NPROC: "nproc", unix.RLIMIT_CORE: "core"}[which]
	attr := &syscall.ProcAttr{Dir: "/", Sys: &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: u.UID, Gid: u.GID}}}
	helper, err := syscall.ForkExec("/usr/bin/prlimit", []string{"prlimit", fmt.Sprintf("--pid=%d", pid), fmt.Sprintf("--%s=%d", name, most)}, attr)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	var ws syscall.WaitStatus
	for err == nil {
		if _, err = syscall.Wait4(helper, &ws, 0, nil); errors.Is(err, unix.EINTR) {
			err = nil
		} else {
			break
		}
	}
	if err == nil && ws.ExitStatus() != 0 {
		err = fmt.Errorf("prlimit: exit status %d", ws.ExitStatus())
	}
	return err
}

// rlimits returns the limits that each process has by itself. Without control groups they are the only limits: the memory of one
// process instead of all, and the tasks of a user.
func (g *Group) rlimits(u *User) map[int]uint64 {
	l, out := g.limits, map[int]uint64{}
	if l.NoCore {
		out[unix.RLIMIT_CORE] = 1 // with 0, a core_pattern that is a pipe would still get dumps (core(5))
	}
	if l.File > 0 {
		out[unix.RLIMIT_FSIZE] = uint64(l.File)
	}
	if l.Memory > 0 && !g.has("memory") && !l.MemoryOnlyByGroup {
		out[unix.RLIMIT_DATA] = uint64(l.Memory)
	}
	if l.Tasks > 0 && !g.has("pids") && u != nil && u.UID != 0 {
		out[unix.RLIMIT_NPROC] = uint64(l.Tasks)
	}
	return out
}

// Held returns the sorted names, as in models, of the resources that this machine can limit. It changes nothing, and returns only transient errors.
func Held() ([]string, error) {
	own, err := Of("self")
	if feature.IsTransient(err) {
		return nil, err
	}
	parent, err := findParentCgroup(own)
	if err != nil {
		return nil, err
	}
	old, err := formerRoots("")
	names := []string{}
	for _, r := range cgroup.Limits {
		if old[r.Controller] != "" || slices.Contains(parent.controllers, r.Controller) {
			names = append(names, r.Name)
		}
	}
	return names, err
}
