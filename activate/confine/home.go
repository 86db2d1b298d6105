package confine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A home is the cgroup v2 below which a keeper makes its groups.
type home struct {
	dir         string
	controllers []string // that dir can give to its children
}

// findHome returns the nearest group, from own upwards, that can give the most controllers. The machine may lack any of
// them: Raspberry Pi OS boots without memory. If no group can give one, the home is own. findHome changes nothing, so
// that the keeper, its trial and Held can all ask it.
func findHome(own string) home {
	best := home{dir: own}
	for dir := own; isGroup(dir); dir = filepath.Dir(dir) {
		if offered := canGive(dir); len(offered) > len(best.controllers) {
			best = home{dir, offered}
		}
	}
	return best
}

// canGive returns the controllers that a group could enable for its children, with the help of the groups above it.
func canGive(dir string) []string {
	if !isGroup(dir) || unix.Access(dir, unix.W_OK) != nil || !mayHaveControlledChildren(dir) {
		return nil
	}
	all := append(listed(dir, "cgroup.controllers"), canGive(filepath.Dir(dir))...)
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
func (h home) enable() []string {
	for _, c := range h.controllers {
		give(h.dir, c)
	}
	return slices.DeleteFunc(given(h.dir), func(c string) bool { return !slices.Contains(h.controllers, c) })
}

// give enables a controller for the children of dir, and first in its ancestors: systemd rarely enables cpu.
func give(dir, controller string) {
	if slices.Contains(given(dir), controller) {
		return
	}
	if above := filepath.Dir(dir); !slices.Contains(listed(dir, "cgroup.controllers"), controller) && isGroup(above) {
		give(above, controller)
	}
	_ = os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+controller), 0)
}

// given returns the controllers that a directory gives to its children, of those that hold limits.
func given(dir string) []string { return listed(dir, "cgroup.subtree_control") }

func listed(dir, file string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	return slices.DeleteFunc(strings.Fields(string(b)), func(c string) bool { return !slices.Contains(controllers, c) })
}

func isGroup(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "cgroup.procs"))
	return err == nil
}
