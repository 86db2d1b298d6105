package confine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

type parentCgroup struct {
	dir         string
	controllers []string // the controllers that dir can enable for its children
}

// findParentCgroup returns the nearest cgroup, from own upwards, that can enable the most controllers, or own if none can. A machine may lack any controller:
// Raspberry Pi OS boots without memory. findParentCgroup changes nothing, so the keeper, TryGroup and Held can all call it.
//
// The functions of this file return only transient errors. Any other error means that a controller is not available.
func findParentCgroup(own string) (parentCgroup, error) {
	best := parentCgroup{dir: own}
	for dir := own; isCgroupDir(dir); dir = filepath.Dir(dir) {
		offered, err := availableControllers(dir)
		if err != nil {
			return best, err
		}
		if len(offered) > len(best.controllers) {
			best = parentCgroup{dir, offered}
		}
	}
	return best, nil
}

// availableControllers returns the controllers that a group could enable for its children, with the help of the groups above it.
func availableControllers(dir string) ([]string, error) {
	if !isCgroupDir(dir) || unix.Access(dir, unix.W_OK) != nil {
		return nil, nil
	}
	if may, err := mayHaveControlledChildren(dir); !may {
		return nil, err
	}
	own, err := readControllers(dir, "cgroup.controllers")
	if err != nil {
		return nil, err
	}
	above, err := availableControllers(filepath.Dir(dir))
	return slices.Compact(slices.Sorted(slices.Values(append(own, above...)))), err
}

// mayHaveControlledChildren reports whether a group is the kernel's topmost, or has no process. Any other group cannot
// enable memory. It can enable cpu and pids, but becomes threaded by that, and its children then admit no process.
func mayHaveControlledChildren(dir string) (bool, error) {
	if _, err := os.Stat(filepath.Join(dir, "cgroup.events")); errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	procs, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	return err == nil && len(procs) == 0, onlyTransient(err)
}

// enableControllers enables the cgroup's available controllers for its children, and returns those that the kernel has accepted.
func (h parentCgroup) enableControllers() ([]string, error) {
	for _, c := range h.controllers {
		if err := enableController(h.dir, c); err != nil {
			return nil, err
		}
	}
	enabled, err := enabledControllers(h.dir)
	return slices.DeleteFunc(enabled, func(c string) bool { return !slices.Contains(h.controllers, c) }), err
}

// enableController enables a controller for the children of dir, and first in its ancestors: systemd rarely enables cpu.
func enableController(dir, controller string) error {
	if enabled, err := enabledControllers(dir); err != nil || slices.Contains(enabled, controller) {
		return err
	}
	offered, err := readControllers(dir, "cgroup.controllers")
	if above := filepath.Dir(dir); err == nil && !slices.Contains(offered, controller) && isCgroupDir(above) {
		err = enableController(above, controller)
	}
	if err != nil {
		return err
	}
	return onlyTransient(os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+controller), 0))
}

// enabledControllers returns the resource-limiting controllers that the cgroup at dir has enabled for its children.
func enabledControllers(dir string) ([]string, error) {
	return readControllers(dir, "cgroup.subtree_control")
}

func readControllers(dir, file string) ([]string, error) {
	b, err := os.ReadFile(filepath.Join(dir, file))
	return slices.DeleteFunc(strings.Fields(string(b)), func(c string) bool { return !slices.Contains(controllers, c) }), onlyTransient(err)
}

func onlyTransient(err error) error {
	if feature.IsTransient(err) {
		return err
	}
	return nil
}

func isCgroupDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "cgroup.procs"))
	return err == nil
}
