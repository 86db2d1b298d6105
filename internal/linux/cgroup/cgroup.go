// Package cgroup finds the Linux control groups of a process, and reads how long their tasks have stalled for CPU, memory or I/O.
package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// KeeperPrefix begins the name of the group below which a keeper (a node's process supervisor) runs the services.
const KeeperPrefix = "isonomia."

// KeeperGlob is a glob pattern for the whole name of the cgroup in which a keeper (process supervisor) runs the services.
var KeeperGlob = KeeperPrefix + strings.Repeat("[0-9a-f]", 16)

// Limits pairs each controller that can limit a service with the name that models and node attributes use for the limit.
var Limits = []struct{ Controller, Name string }{{"cpu", "cores"}, {"memory", "memory"}, {"pids", "tasks"}}

// Locate returns the cgroup directory of a process, given its pid or "self". controller selects a cgroup v1 hierarchy, and "" selects cgroup v2.
func Locate(pid, controller string) (string, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup", "cgroup2"))
	if err != nil {
		return "", err
	}
	own, err := os.ReadFile(filepath.Join("/proc", pid, "cgroup"))
	if err != nil {
		return "", err
	}
	dir := findCgroupDirectory(mounts, string(own), controller)
	if dir == "" {
		return "", fmt.Errorf("no %s is mounted on this machine", map[bool]string{false: "cgroup file system with the controller " + controller, true: "cgroup v2 file system"}[controller == ""])
	}
	return dir, nil
}

// findCgroupDirectory finds a process's cgroup directory from the mount table and the contents of /proc/PID/cgroup. It returns "" if there is none.
func findCgroupDirectory(mounts []*mountinfo.Info, own, controller string) string {
	path := Member(own, controller)
	if path == "" || strings.Contains(path, "..") {
		return ""
	}
	for _, m := range mounts {
		isWanted := controller == "" && m.FSType == "cgroup2" || m.FSType == "cgroup" && slices.Contains(strings.Split(m.VFSOptions, ","), controller)
		if rel, err := filepath.Rel(m.Root, path); isWanted && err == nil && filepath.IsLocal(rel) {
			return filepath.Join(m.Mountpoint, rel)
		}
	}
	return ""
}

// Member returns a controller's cgroup path from the contents of /proc/PID/cgroup. Its lines are NUMBER:CONTROLLERS:PATH, with the number 0 for
// cgroup v2.
func Member(cgroup, controller string) string {
	for line := range strings.Lines(cgroup) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && (controller == "" && f[0] == "0" && f[1] == "" || controller != "" && slices.Contains(strings.Split(f[1], ","), controller)) {
			return f[2]
		}
	}
	return ""
}
