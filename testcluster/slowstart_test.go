//go:build linux

package testcluster

import (
	"path/filepath"
	"testing"
)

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

func TestMigratingContainerOutlastsItsRetries_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	n, dir := real(t, 1, WithoutInvariants()).Node(0), t.TempDir()
	makeImage(t, isolationImage, dir)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": `
service "web" {
  type      = "image"
  image     = "./image.tar"
  isolation = "container"
  run { command = ["touch /data/begun; trap exit TERM; sleep 9999 & wait"] }
  health {
    command  = ["ls", "/data/begun.ended"]
    interval = "1s"
    retries  = 1
  }
  state {}
}`}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")}), "--no-wait"))
	awaitOutput(t, n, "It may be migrating data", "status")
	says(t, cli(t, n, "exec", "web", "--", "true"), ExitFailed, "web is still starting")
	deployed(t, n.Exec(t.Context(), "/usr/bin/find", dataDir+"/state/default/web", "-name", "begun", "-exec", "/bin/mv", "{}", "{}.ended", ";"))
	awaitOutput(t, n, "active", "status")
}
