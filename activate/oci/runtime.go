// Package oci has runc or crun run a container. DESIGN.md says which part of the work is the runtime's.
package oci

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// Path lists the directories in which the OCI runtime and its helpers are looked for. It is fixed, because the caller may have no $PATH.
const Path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin"

// findProgram returns the first of the programs that is installed, or "".
func findProgram(names ...string) string {
	for _, name := range names {
		for _, dir := range filepath.SplitList(Path) {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path
			}
		}
	}
	return ""
}

// ErrNoRuntime means that no OCI runtime is installed, which may be all that the machine lacks.
var ErrNoRuntime = errors.New("the package runc is not installed")

// Installed returns the paths of this machine's runtimes, the preferred one first, or an error if the machine obviously cannot run containers. Only
// Choose proves that a runtime works.
func Installed() ([]string, error) {
	if err := checkKernel(); err != nil {
		return nil, err
	}
	runtimes := slices.DeleteFunc([]string{findProgram("runc"), findProgram("crun")}, func(path string) bool { return path == "" })
	switch {
	case len(runtimes) == 0:
		return nil, ErrNoRuntime
	case findProgram("nsenter") == "" || findProgram("setsid") == "":
		return nil, errors.New("the package util-linux is not installed")
	}
	return runtimes, nil
}

// kernelCheckPassed caches a successful checkKernel. A failure is not cached, because the administrator may fix it.
var kernelCheckPassed atomic.Bool

func checkKernel() error {
	if kernelCheckPassed.Load() {
		return nil
	}
	allowed, missing := os.ReadFile("/proc/sys/user/max_user_namespaces")
	ids, _ := os.ReadFile("/proc/self/uid_map")
	group, err := confine.Of("self")
	switch {
	case !confine.CanView():
		return errors.New("the agent is not root, or may not mount file systems")
	case missing != nil || strings.TrimSpace(string(allowed)) == "0":
		return errors.New("user namespaces are disabled (sysctl user.max_user_namespaces)")
	case !slices.Equal(strings.Fields(string(ids)), []string{"0", "0", "4294967295"}):
		return errors.New("the agent runs in a user namespace, which has too few user ids")
	case err != nil || unix.Access(group, unix.W_OK) != nil:
		return errors.New("there is no writable cgroup v2")
	}
	kernelCheckPassed.Store(true)
	return nil
}

const cgroupMount = "/sys/fs/cgroup"

func isCgroup2(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Type == unix.CGROUP2_SUPER_MAGIC
}

func splitCgroupPath(dir string) (mount, path string) {
	for mount = dir; isCgroup2(filepath.Dir(mount)); {
		mount = filepath.Dir(mount)
	}
	return mount, strings.TrimPrefix(dir, mount)
}

// hideCgroupV1Mounts hides the cgroup v1 hierarchies from the calling thread, which must end afterwards. Isonomia manages them itself, and an OCI
// runtime would create its own groups in all of them.
func hideCgroupV1Mounts(group string) error {
	mount, _ := splitCgroupPath(group)
	if mount == cgroupMount {
		return nil
	}
	if err := confine.OwnMounts(); err != nil {
		return err
	}
	return os.NewSyscallError("mount cgroup2", unix.Mount(mount, cgroupMount, "", unix.MS_BIND, ""))
}

// keepAgentCgroupJoinable keeps an OCI runtime from enabling the first controller in the parent of the services' root cgroup, which no new agent
// could then join. path is the container's cgroup below cgroupMount. The calling thread must have its own mount namespace.
func keepAgentCgroupJoinable(path string) error {
	control := filepath.Join(cgroupMount, filepath.Dir(filepath.Dir(path)), "cgroup.subtree_control")
	if enabled, err := os.ReadFile(control); err != nil || strings.TrimSpace(string(enabled)) != "" {
		return err
	}
	return os.NewSyscallError("mask "+control, unix.Mount(os.DevNull, control, "", unix.MS_BIND, ""))
}
