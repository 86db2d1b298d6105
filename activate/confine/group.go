package confine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
)

// Group is the control groups of one start.
type Group struct {
	FD      *os.File // its cgroup v2 directory, to fork the first process into; nil after Born, or without version 2
	dir     string   // in version 2; "": it holds no family
	limits  Limits
	holds   []string          // controllers in version 2
	old     map[string]string // by controller: its directory in version 1
	counted bool              // its first process was forked into its pids group of version 1
	alarm   *oomNotifier      // see OnOutOfMemory

	memoryCap atomic.Int64 // the limit that Cap has last written; 0 before its first call

	shortages, shortagesAbove *oomNotifier // see watchOOMEvents
}

// Group makes the group of a start, with its limits.
func (t *Tree) Group(id string, l Limits) (*Group, error) { return t.group(id, l, t.budgeted) }

func (t *Tree) group(id string, l Limits, countsMemory bool) (*Group, error) {
	g := &Group{limits: l, holds: t.holds, old: map[string]string{}}
	for c, root := range t.old {
		if c == "pids" || c == "cpu" && l.CPU > 0 || c == "memory" && (l.Memory > 0 || countsMemory) { // entering costs milliseconds there
			g.old[c] = filepath.Join(root, nameOf(id))
		}
	}
	if t.Root != "" {
		g.dir = filepath.Join(t.Root, nameOf(id))
		if err := os.Mkdir(g.dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
			return nil, fmt.Errorf("make control group: %w", err)
		}
		fd, err := openPlain(g.dir)
		if err != nil {
			return nil, fmt.Errorf("open control group: %w", err)
		}
		g.FD = fd
	}
	if err := g.limit(); err != nil {
		g.Close()
		return nil, err
	}
	g.watchOOMEvents()
	return g, nil
}

// IsOfAStart reports whether a directory is that of a Group.
func IsOfAStart(dir string) bool { return strings.HasPrefix(filepath.Base(dir), "s-") }

// Find returns the group of a start that runs already, also of one that was made before this program became the keeper.
func (t *Tree) Find(id string, l Limits) (*Group, error) {
	if t.Former != "" {
		dir := filepath.Join(t.Former, nameOf(id))
		if _, err := os.Stat(dir); err == nil {
			return &Group{dir: dir}, nil
		}
	}
	if t.Root != "" && !isCgroupDir(filepath.Join(t.Root, nameOf(id))) { // the program that began the start had no Root
		return (&Tree{old: t.old}).Find(id, l)
	}
	g, err := t.group(id, l, isCgroupDir(filepath.Join(t.old["memory"], nameOf(id)))) // earlier releases made none without a limit
	if err == nil {
		g.Born()
	}
	return g, err
}

// Fork calls fork while the calling thread is in the pids group of version 1, so that the new process begins there. The caller has locked
// its thread. A thread moves itself in microseconds; moving another process takes some 10 ms, because the kernel waits for all processors.
func (g *Group) Fork(fork func()) {
	dir := g.old["pids"]
	if dir == "" || g.limits.Tasks == 1 { // the thread would be one too many
		fork()
		return
	}
	home, err := unix.Open(filepath.Join(dir, "..", "..", "tasks"), unix.O_WRONLY|unix.O_CLOEXEC, 0) // above the keeper's root
	if err == nil {
		defer unix.Close(home)
		g.counted = enterThread(dir) == nil
	}
	if fork(); g.counted {
		_, _ = unix.Write(home, []byte("0")) // no limit refuses a move
	}
}

// enterThread moves the calling thread into a group of version 1.
func enterThread(dir string) error { return set(filepath.Join(dir, "tasks"), "0") }

// Born closes FD after the first process was forked. An open descriptor slows every later fork.
func (g *Group) Born() {
	if g.FD != nil {
		g.FD.Close()
		g.FD = nil
	}
}

// HoldsFamily reports whether the group is a cgroup v2, which holds all descendants of its first process.
func (g *Group) HoldsFamily() bool { return g.dir != "" }

// ID returns the number by which BPF programs know a group that holds a family.
func (g *Group) ID() (uint64, error) {
	var st unix.Stat_t
	err := unix.Stat(g.dir, &st)
	return st.Ino, os.NewSyscallError("stat", err)
}

// PIDs returns the processes of the family.
func (g *Group) PIDs() (list []int) {
	procs, _ := os.ReadFile(filepath.Join(g.dir, "cgroup.procs"))
	for _, f := range strings.Fields(string(procs)) {
		if pid, err := strconv.Atoi(f); err == nil && pid > 0 { // 0: in another pid namespace
			list = append(list, pid)
		}
	}
	return list
}

// Kill kills all processes of the group.
func (g *Group) Kill() { _ = set(filepath.Join(g.dir, "cgroup.kill"), "1") }

// Empty reports whether no process is left; zombies do not count.
func (g *Group) Empty() bool {
	b, err := g.events()
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	return bytes.Contains(b, []byte("populated 0"))
}

func (g *Group) events() ([]byte, error) {
	f, err := openPlain(filepath.Join(g.dir, "cgroup.events"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// openPlain opens a file of the kernel for reading. os.Open would try to have it polled, with five more system calls.
func openPlain(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// Has reports whether a process is in the group.
func (g *Group) Has(pid int) bool {
	b, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cgroup"))
	return err == nil && filepath.Base(cgroup.Member(string(b), "")) == filepath.Base(g.dir)
}

const freezePatience = 2 * time.Second // for all processes to freeze

// Freeze freezes all processes if still is set, and resumes them otherwise.
func (g *Group) Freeze(still bool) error {
	word, want := "0", []byte("frozen 0")
	if still {
		word, want = "1", []byte("frozen 1")
	}
	if err := set(filepath.Join(g.dir, "cgroup.freeze"), word); err != nil {
		return err
	}
	give := time.Now().Add(freezePatience)
	for wait := time.Millisecond; ; wait *= 2 {
		b, err := g.events()
		switch {
		case err != nil:
			return err
		case bytes.Contains(b, want):
			return nil
		case time.Now().After(give):
			return fmt.Errorf("the service's processes did not freeze or resume in time: %s", bytes.Fields(b))
		}
		time.Sleep(wait)
	}
}

// Close removes the group, which must be empty.
func (g *Group) Close() {
	g.alarm.close()
	g.shortages.close()
	g.shortagesAbove.close()
	for _, dir := range g.old {
		rmdir(dir)
	}
	g.Born()
	if g.dir != "" {
		rmdir(g.dir)
	}
}

// Join moves the calling thread, and so its future children, into the version 1 groups of process pid. The thread must
// not be its process's first: the memory of the whole process would be charged to the group.
func Join(pid int) error {
	for _, c := range controllers {
		dir, err := cgroup.Locate(strconv.Itoa(pid), c)
		if err != nil || unix.Access(dir, unix.W_OK) != nil {
			continue
		}
		if err := enterThread(dir); err != nil {
			return fmt.Errorf("enter the control group of the service: %w", err)
		}
	}
	return nil
}

// has reports whether the group has a controller, in either version.
func (g *Group) has(controller string) bool {
	return g.old[controller] != "" || slices.Contains(g.holds, controller)
}
