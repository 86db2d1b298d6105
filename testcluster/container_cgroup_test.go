//go:build linux

package testcluster

import (
	"path/filepath"
	"testing"
)

// The agent's control group is empty between two agents. Moving the agent out of it makes that moment last.
func TestAgentReturnsAfterAContainerBeganWithoutIt_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	n, dir := c.Node(1), t.TempDir()
	makeImage(t, isolationImage, dir)
	deploy := func(script string) {
		model := networkedContainer("web", script, "", "") + `distribution { pin = { web = ["n2"] } }`
		deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": model}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")})))
	}
	deploy("exec busybox sleep 9998") // the keeper has its place now
	succeeded(t, n.Exec(t.Context(), "/bin/sh", "-ec", `cd /sys/fs/cgroup/unified 2>/dev/null || cd /sys/fs/cgroup
		while read pid <isonomia.service/cgroup.procs; do echo $pid >init.scope/cgroup.procs || [ ! -e /proc/$pid ]; done`).Failure())
	deploy("exec busybox sleep 9999")
	n.Restart()
	Await(t, "a command in the container", smokeTimeout, func() error { return cli(t, n, "exec", "web", "--", "/bin/busybox", "true").Failure() })
}
