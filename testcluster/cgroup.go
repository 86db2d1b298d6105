//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// hierarchy is one mounted cgroup hierarchy.
type hierarchy struct {
	Mount   string // where it is mounted
	Type    string // cgroup or cgroup2
	Options string // the controllers of a v1 hierarchy
	own     string // directory of the cgroup the test runs in
}

// wantedControllers are the v1 hierarchies of which a host gets its share. The
// v2 one always counts.
var wantedControllers = []string{"memory", "cpu", "pids", "freezer", "blkio"}

// hierarchies finds the hierarchies in which this process may make cgroups.
func hierarchies() ([]hierarchy, error) {
	runtime.LockOSThread() // the kernel cannot read this file once the thread that opened it has ended
	membership, err := os.ReadFile("/proc/thread-self/cgroup")
	runtime.UnlockOSThread()
	if err != nil {
		return nil, err
	}
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	var usable []hierarchy
	for _, h := range parseHierarchies(string(membership), mounts) {
		if unusable := os.WriteFile(filepath.Join(h.own, "cgroup.procs"), nil, 0); !errors.Is(unusable, fs.ErrPermission) && !os.IsNotExist(unusable) {
			usable = append(usable, h)
		}
	}
	return usable, nil
}

// parseHierarchies combines /proc/self/cgroup and the mount table.
func parseHierarchies(membership string, mounts []*mountinfo.Info) []hierarchy {
	paths := map[string]string{} // controllers, or "" for v2, to our path
	for line := range strings.Lines(membership) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 {
			paths[f[1]] = f[2]
		}
	}
	var list []hierarchy
	for _, m := range mounts {
		h := hierarchy{Mount: m.Mountpoint, Type: m.FSType}
		if h.Type == "cgroup" {
			_, h.Options, _ = strings.Cut(m.VFSOptions, ",") // the first option is rw or ro
		}
		if path, member := paths[h.Options]; member && (h.Type == "cgroup2" || wanted(h.Options)) {
			h.own = filepath.Join(h.Mount, strings.TrimPrefix(path, m.Root))
			list = append(list, h)
		}
	}
	return list
}

func wanted(controllers string) bool {
	for c := range strings.SplitSeq(controllers, ",") {
		if slices.Contains(wantedControllers, c) {
			return true
		}
	}
	return false
}

// cgroup is one cgroup of the same name in each hierarchy. Its directories are
// locked as long as it is used: those of a dead test process are not.
type cgroup struct {
	name  string
	in    []hierarchy
	locks []*os.File
}

// newCgroup makes the cgroup and puts a process into it.
func newCgroup(name string, pid int, in []hierarchy) (*cgroup, error) {
	g := &cgroup{name: name, in: in}
	for _, h := range in {
		lock, err := claimCgroup(filepath.Join(h.own, name), pid)
		if err != nil {
			return g, err
		}
		g.locks = append(g.locks, lock)
	}
	return g, nil
}

// add moves one more process into the cgroup.
func (g *cgroup) add(pid int) (err error) {
	if g == nil {
		return nil
	}
	for _, h := range g.in {
		err = errors.Join(err, os.WriteFile(filepath.Join(h.own, g.name, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0))
	}
	return err
}

// claimCgroup makes a directory, locks it and puts a process into it. Until it
// is locked a sweep may take it away: then it is made again.
func claimCgroup(dir string, pid int) (*os.File, error) {
	for {
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("make cgroup: %w", err)
		}
		f, err := os.Open(dir)
		if err == nil {
			if err = flock(f, unix.LOCK_EX); err == nil {
				err = os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
			}
			if err == nil {
				return f, nil
			}
			f.Close()
		}
		if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENODEV) {
			return nil, fmt.Errorf("join cgroup: %w", err)
		}
	}
}

// sweepCgroups removes the cgroups of dead test processes, wherever those had their directories. One that is not empty
// yet is left to the next sweep.
func sweepCgroups(in []hierarchy) {
	for _, h := range in {
		left, _ := filepath.Glob(filepath.Join(h.own, clusterPrefix+"[0-9]*-n[0-9]*"))
		for _, dir := range left {
			f, err := os.Open(dir)
			if err != nil {
				continue
			}
			if flock(f, unix.LOCK_EX|unix.LOCK_NB) == nil {
				_ = removeCgroup(dir)
			}
			f.Close()
		}
	}
}

// remove removes the cgroup and all below it. It tries for two seconds, because the kernel frees dead members a little
// late.
func (g *cgroup) remove() error {
	if g == nil {
		return nil
	}
	defer closeAll(g.locks)
	var err error
	for deadline := time.Now().Add(2 * time.Second); ; time.Sleep(2 * time.Millisecond) {
		err = nil
		for _, h := range g.in {
			err = errors.Join(err, removeCgroup(filepath.Join(h.own, g.name)))
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// count returns how many cgroups there are below it, in all hierarchies.
func (g *cgroup) count() (n int) {
	if g == nil {
		return 0
	}
	for _, h := range g.in {
		_ = filepath.WalkDir(filepath.Join(h.own, g.name), func(_ string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				n++
			}
			return nil // it may have just gone
		})
	}
	return n
}

// removeCgroup stops at the first cgroup with a process. On a living host that is the one of PID 1, so no other is
// touched.
func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil && e.IsDir() {
			err = removeCgroup(filepath.Join(dir, e.Name()))
		}
	}
	if err == nil {
		err = os.Remove(dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
