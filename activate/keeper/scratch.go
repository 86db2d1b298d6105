package keeper

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// A restore drill runs a separate keeper, which is killed with all its services afterwards.

// ScratchMain is Main for the keeper of a restore drill. Its memory counts against the budget of the node's keeper.
func ScratchMain(dir string) error { return run(dir, withCgroups) }

// drillCPUWeights give a restore drill a tenth of the default CPU share. The keys are the cgroup v2 and v1 file names.
var drillCPUWeights = map[string]string{"cpu.weight": "10", "cpu.shares": "102"}

// Yield gives the services that this keeper starts later the caller's niceness, and a low CPU weight. The keeper must lead its process group.
func (c *Client) Yield() {
	if raw, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil {
		_ = unix.Setpriority(unix.PRIO_PGRP, c.PID(), 20-raw)
	}
	for _, root := range Groups(c.dir) {
		for file, weight := range drillCPUWeights {
			_ = os.WriteFile(filepath.Join(root, file), []byte(weight), 0) // a cgroup has at most one of these files
		}
	}
}

// RemoveGroups removes the control groups that a killed keeper with the data directory dir has left.
func RemoveGroups(dir string) { confine.Remove(Groups(dir)) }

// Groups returns the root control groups of the last keeper that used the data directory dir.
func Groups(dir string) []string {
	note, _ := os.ReadFile(cgroupNote(dir))
	return strings.FieldsFunc(string(note), func(r rune) bool { return r == '\n' })
}
