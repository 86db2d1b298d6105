//go:build linux

package testcluster

import "testing"

func TestSlowStartSaysWhy_Long(t *testing.T) {
	const why = `not healthy after 15s: health command "/bin/sh": exit status 1: the cache is cold`
	n := real(t, 1).Node(0)
	dir := writeModel(t, map[string]string{"services.hcl": `
service "web" {
  type = "process"
  run {
    command        = ["sleep", "9999"]
    start_deadline = "10m"
  }
  health { command = ["/bin/sh", "-c", "test -e /run/filling && echo it is filling || echo the cache is cold; test -e /run/warm"] }
}`}, nil)
	says(t, n.DeployDir(dir, "--timeout", "40s"), ExitFailed, why)
	says(t, cli(t, n, "status"), ExitDone, why)
	deployed(t, n.Exec(t.Context(), "/bin/touch", "/run/filling"))
	awaitOutput(t, n, "it is filling", "status")
	deployed(t, n.Exec(t.Context(), "/bin/touch", "/run/warm"))
	awaitOutput(t, n, "active", "status")
}
