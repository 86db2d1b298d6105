//go:build linux

package testcluster

import (
	"fmt"
	"slices"
	"testing"
)

// heldJobModel has a job that cannot begin while slow starts, and n1 has /run/cold.
func heldJobModel(t *testing.T, version string) string {
	t.Helper()
	return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(`
service "db" {
  type = "process"
  run { command = ["sleep", "9999"] }
}
service "slow" {
  type = "process"
  run {
    command        = ["sleep", "9999"]
    env            = { VERSION = %q }
    start_deadline = "10m"
  }
  health { command = ["/bin/sh", "-c", "test ! -e /run/cold"] }
}
service "migrate" {
  type       = "job"
  depends_on = ["db", "slow"]
  run { command = ["echo", "migrated"] }
}
distribution { pin = { db = ["n2", "n3"], slow = ["n1"], migrate = ["n1"] } }`, version)}, nil)
}

// startHeldJob deploys heldJobModel, and lets no further start of slow get ready.
func startHeldJob(t *testing.T) (c *Cluster, generation uint64, ofDatabase *Node) {
	t.Helper()
	c = real(t, 3)
	c.AwaitVoters(3)
	deployed(t, c.Node(0).DeployDir(heldJobModel(t, "1")))
	status := c.AwaitSettled(smokeTimeout, 0)
	deployed(t, c.Node(0).Exec(t.Context(), "/bin/touch", "/run/cold"))
	db := slices.IndexFunc(status.Instances, func(i Instance) bool { return i.Service == "db" })
	return c, status.Generation, c.NodeNamed(status.Instances[db].Node)
}

func TestJobOfADeploymentOutlivesAFailover_Long(t *testing.T) {
	c, generation, ofDatabase := startHeldJob(t)
	n := c.Node(0)
	deployed(t, n.DeployDir(heldJobModel(t, "2"), "--no-wait"))
	ofDatabase.PowerOff()
	awaitOutput(t, n, ofDatabase.Name+" is down", "history")
	deployed(t, n.Exec(t.Context(), "/bin/rm", "/run/cold"))
	c.AwaitSettled(smokeTimeout, generation+2)
	says(t, cli(t, n, "exec", "slow", "--", "env"), 0, "VERSION=2")
}

func TestManualRunOutlivesAFailover_Long(t *testing.T) {
	c, generation, ofDatabase := startHeldJob(t)
	n := c.Node(0)
	deployed(t, cli(t, n, "restart", "--no-wait", "slow"))
	awaitOutput(t, n, "starting", "status")
	ended := make(chan Result, 1)
	go func() { ended <- cli(t, n, "run", "migrate", "--", "by hand") }()
	awaitOutput(t, n, "run migrate", "history")
	ofDatabase.PowerOff()
	awaitOutput(t, n, ofDatabase.Name+" is down", "history")
	deployed(t, n.Exec(t.Context(), "/bin/rm", "/run/cold"))
	c.AwaitSettled(smokeTimeout, generation+2)
	says(t, <-ended, 0, "migrated by hand")
}
