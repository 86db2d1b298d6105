//go:build linux

package testcluster

import (
	"fmt"
	"slices"
	"testing"
)

// The new version of slow never gets ready, so migrate has not begun when the node of db dies.
func TestFailoverBeforeAJobEndsTheDeployment_Long(t *testing.T) {
	const model = `
service "db" {
  type = "process"
  run { command = ["sleep", "9999"] }
}
service "slow" {
  type = "process"
  run {
    command        = ["sleep", "9999"]
    env            = { READY = %[1]q }
    start_deadline = "10m"
  }
  health { command = [%[1]q] }
}
service "migrate" {
  type       = "job"
  depends_on = ["db", "slow"]
  run { command = ["true"] }
}
distribution { pin = { db = ["n2", "n3"], slow = ["n1"], migrate = ["n1"] } }`
	c := real(t, 3)
	c.AwaitVoters(3)
	n := c.Node(0)
	version := func(check string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(model, check)}, nil)
	}
	deployed(t, n.DeployDir(version("/bin/true")))
	before := c.AwaitSettled(smokeTimeout, 0)
	deployed(t, n.DeployDir(version("/bin/false"), "--no-wait"))
	for _, node := range c.Nodes() {
		if slices.ContainsFunc(before.Instances, func(i Instance) bool { return i.Service == "db" && i.Node == node.Name }) {
			node.PowerOff()
		}
	}
	c.AwaitSettled(2*smokeTimeout, before.Generation+2)
	says(t, cli(t, n, "history"), 0, "rolled back", "migrate did not run")
	deployed(t, cli(t, n, "exec", "db", "--", "true"))
}
