package confine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

type parentCgroup struct {
	dir         string
	controllers []string // the controllers that dir can enable for its children
}

// findParentCgroup returns the nearest cgroup, from own upwards, that can enable the most controllers, or own if none can. A machine may lack any controller:
// Raspberry Pi OS boots without memory. findParentCgroup changes nothing, so the keeper, TryGroup and Held can all call it.
func findParentCgroup(own string) parentCgroup {
	best := parentCgroup{dir: own}
	for dir := own; isCgroupDir(dir); dir = filepath.Dir(dir) {
		if offered := availableControllers(dir); len(offered) > len(best.controllers) {
			best = parentCgroup{dir, offered}
		}
	}
	return best
}

// availableControllers returns the controllers that a group could enable for its children, with the help of the groups above it.
func availableControllers(dir string) []string {
	if !isCgroupDir(dir) || unix.Access(dir, unix.W_OK) != nil || !mayHaveControlledChildren(dir) {
		return nil
	}
	all := append(readControllers(dir, "cgroup.controllers"), availableControllers(filepath.Dir(dir))...)
	slices.Sort(all)
	return slices.Compact(all)
}

// mayHaveControlledChildren reports whether a group is the kernel's topmost, or has no process. Any other group cannot
// enable memory. It can enable cpu and pids, but becomes threaded by that, and its children then admit no process.
func mayHaveControlledChildren(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, "cgroup.events")); errors.Is(err, os.ErrNotExist) {
		return true
	}
	procs, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	return err == nil && len(procs) == 0
}

// enableControllers enables the cgroup's available controllers for its children, and returns those that the kernel has accepted.
func (h parentCgroup) enableControllers() []string {
	for _, c := range h.controllers {
		enableController(h.dir, c)
	}
	return slices.DeleteFunc(enabledControllers(h.dir), func(c string) bool { return !slices.Contains(h.controllers, c) })
}

// enableController enables a controller for the children of dir, and first in its ancestors: systemd rarely enables cpu.
func enableController(dir, controller string) {
	if slices.Contains(enabledControllers(dir), controller) {
		return
	}
	if above := filepath.Dir(dir); !slices.Contains(readControllers(dir, "cgroup.controllers"), controller) && isCgroupDir(above) {
		enableController(above, controller)
	}
	_ = os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+controller), 0)
}

// enabledControllers returns the resource-limiting controllers that the cgroup at dir has enabled for its children.
func enabledControllers(dir string) []string { return readControllers(dir, "cgroup.subtree_control") }

func readControllers(dir, file string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	return slices.DeleteFunc(strings.Fields(string(b)), func(c string) bool { return !slices.Contains(controllers, c) })
}

func isCgroupDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "cgroup.procs"))
	return err == nil
}
