//go:build linux && amd64

package testcluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/clock"
)

// buildWithClock compiles the program with one more file, by which it follows shareClock.
func buildWithClock(t *testing.T) string {
	root, err := moduleRoot()
	succeeded(t, err)
	added := map[string]string{filepath.Join(root, "follow.go"): filepath.Join(root, "testcluster/testdata/clock/follow.go")}
	text, err := json.Marshal(map[string]any{"Replace": added})
	succeeded(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	succeeded(t, os.WriteFile(overlay, text, 0o600))
	program, err := build("isonomia-clock", ".", false, "-overlay="+overlay)
	succeeded(t, err)
	return program
}

// shareClock gives all machines one clock, by files that they see in /etc. The CA, the bucket and the visitors live in this
// process, so it takes their date too: the test must not be parallel.
func shareClock(t *testing.T, c *Cluster) clock.Lead {
	dir := filepath.Join(c.bin, "clock")
	succeeded(t, os.Mkdir(dir, 0o755))
	lead, err := clock.Create(filepath.Join(dir, "clock-lead"))
	succeeded(t, err)
	runHere(t, "gcc", "-shared", "-fPIC", "-o", filepath.Join(dir, "clock.so"), "testdata/clock/preload.c")
	succeeded(t, os.WriteFile(filepath.Join(dir, "ld.so.preload"), []byte("/etc/clock.so\n"), 0o644))
	for _, n := range c.Nodes() {
		deployed(t, n.Exec(t.Context(), "/bin/mount", "-t", "overlay", "-o", "ro,lowerdir="+binDir+"/clock:/etc", "overlay", "/etc"))
	}
	stop, err := lead.FollowDate()
	succeeded(t, err)
	t.Cleanup(stop)
	return lead
}

// memoryLimit is that of all processes of a machine, with the files that they have cached.
type memoryLimit struct{ dir, eventsFile string }

func limitMemory(t testing.TB, n *Node, bytes int64) memoryLimit {
	for _, h := range n.c.groups {
		dir := filepath.Join(h.own, n.machine.host.group.name)
		limit, swap, events := "memory.max", "memory.swap.max", "memory.events"
		if h.Type == "cgroup" {
			limit, swap, events = "memory.limit_in_bytes", "memory.swappiness", "memory.oom_control"
		}
		if os.WriteFile(filepath.Join(dir, limit), fmt.Append(nil, bytes), 0) == nil {
			_ = os.WriteFile(filepath.Join(dir, swap), []byte("0"), 0) // absent in a kernel without swap
			return memoryLimit{dir, events}
		}
	}
	testkit.Missing(t, "no cgroup in which memory can be limited")
	return memoryLimit{}
}

// hasKilled looks at every cgroup, because version 1 counts a kill only in that of its victim.
func (m memoryLimit) hasKilled() (killed bool) {
	_ = filepath.WalkDir(m.dir, func(path string, _ os.DirEntry, _ error) error {
		if filepath.Base(path) == m.eventsFile {
			events, err := os.ReadFile(path) // the cgroup may have just gone
			killed = killed || err == nil && !strings.Contains(string(events), "oom_kill 0\n")
		}
		return nil
	})
	return killed
}

// isBusy reports whether a thread of a machine computes, or waits for a processor or the disk.
func isBusy(n *Node) bool {
	threads, _ := filepath.Glob(n.machine.host.path("/proc") + "/[0-9]*/task/*/stat")
	return slices.ContainsFunc(threads, func(path string) bool {
		stat, _ := os.ReadFile(path) // it may have just ended
		p, err := parseStat(string(stat))
		return err != nil || p.State == "R" || p.State == "D"
	})
}
