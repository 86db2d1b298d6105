package confine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

type cgroupHome struct {
	dir         string
	controllers []string // the controllers that dir can enable for its children
}

// findHome returns the nearest cgroup, from own upwards, that can enable the most controllers, or own if none can. A machine may lack any controller:
// Raspberry Pi OS boots without memory. findHome changes nothing, so the keeper, TryGroup and Held can all call it.
func findHome(own string) cgroupHome {
	best := cgroupHome{dir: own}
	for dir := own; isGroup(dir); dir = filepath.Dir(dir) {
		if offered := availableControllers(dir); len(offered) > len(best.controllers) {
			best = cgroupHome{dir, offered}
		}
	}
	return best
}

// availableControllers returns the controllers that a group could enable for its children, with the help of the groups above it.
func availableControllers(dir string) []string {
	if !isGroup(dir) || unix.Access(dir, unix.W_OK) != nil || !mayHaveControlledChildren(dir) {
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

// enable gives the home's controllers to its children, and returns those that the kernel has accepted.
func (h cgroupHome) enable() []string {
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
	if above := filepath.Dir(dir); !slices.Contains(readControllers(dir, "cgroup.controllers"), controller) && isGroup(above) {
		enableController(above, controller)
	}
	_ = os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+controller), 0)
}

// enabledControllers returns the controllers that a directory gives to its children, of those that hold limits.
func enabledControllers(dir string) []string { return readControllers(dir, "cgroup.subtree_control") }

func readControllers(dir, file string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	return slices.DeleteFunc(strings.Fields(string(b)), func(c string) bool { return !slices.Contains(controllers, c) })
}

func isGroup(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "cgroup.procs"))
	return err == nil
}
