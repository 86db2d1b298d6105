// Package cgroup finds the control groups of a process, and reads how long they have waited.
package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Locate returns the directory of a process, given its pid or "self": in a controller's hierarchy of version 1, or with "" in version 2.
func Locate(pid, controller string) (string, error) {
	mounts, err := os.ReadFile("/proc/thread-self/mountinfo")
	if err != nil {
		return "", err
	}
	own, err := os.ReadFile(filepath.Join("/proc", pid, "cgroup"))
	if err != nil {
		return "", err
	}
	dir := directory(string(mounts), string(own), controller)
	if dir == "" {
		return "", fmt.Errorf("no %s is mounted on this machine", map[bool]string{false: "cgroup file system with the controller " + controller, true: "cgroup v2 file system"}[controller == ""])
	}
	return dir, nil
}

// directory finds it from the contents of /proc/self/mountinfo and /proc/PID/cgroup; "" if there is none.
func directory(mounts, own, controller string) string {
	path := Member(own, controller)
	if path == "" || strings.Contains(path, "..") {
		return ""
	}
	for line := range strings.Lines(mounts) {
		left, right, ok := strings.Cut(line, " - ")
		f, how := strings.Fields(left), strings.Fields(right)
		if !ok || len(f) < 5 || len(how) < 3 {
			continue
		}
		if controller == "" && how[0] != "cgroup2" || controller != "" && (how[0] != "cgroup" || !slices.Contains(strings.Split(how[2], ","), controller)) {
			continue
		}
		if rel, err := filepath.Rel(f[3], path); err == nil && filepath.IsLocal(rel) {
			return filepath.Join(f[4], rel)
		}
	}
	return ""
}

// Member returns the path in a /proc/PID/cgroup: its lines are NUMBER:CONTROLLERS:PATH, and that of version 2 has number 0.
func Member(cgroup, controller string) string {
	for line := range strings.Lines(cgroup) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && (controller == "" && f[0] == "0" && f[1] == "" || controller != "" && slices.Contains(strings.Split(f[1], ","), controller)) {
			return f[2]
		}
	}
	return ""
}
