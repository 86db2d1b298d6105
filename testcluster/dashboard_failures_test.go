//go:build linux

package testcluster

import (
	"os"
	"path/filepath"
	"testing"
)

// TestDashboardShowsFailures_Long prepares a node for the steps in node/dashboard/test/failures.js.
func TestDashboardShowsFailures_Long(t *testing.T) {
	b := newBrowser(t)
	c := real(t, 1, WithAgentArgs("--https", dashboardHTTPS))
	n := c.Node(0)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": `service "notes" { type = "sqlite-database" }`}, nil)))
	drillRemote(t, n)
	deployed(t, cli(t, n, "drill", "notes"))
	b.verbs = map[string]func() string{"lose-packs": func() string {
		if err := os.Rename(filepath.Join(c.bin, "far", "packs"), filepath.Join(c.bin, "lost-packs")); err != nil { // at once, because the node may be writing there
			return err.Error()
		}
		return n.CLI(t.Context(), "drill", "notes").Stderr + n.CLI(t.Context(), "backup", "status").Stdout
	}}
	t.Logf("%s", b.run(n, "test/failures.js", "HTTPS=https://"+forwardInto(t, func() *Node { return n }, dashboardHTTPS)))
}
