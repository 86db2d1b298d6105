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
	n, dir := real(t, 1).Node(0), t.TempDir()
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
	deployed(t, cli(t, n, "exec", "web", "--", "touch", "/data/begun.ended"))
	awaitOutput(t, n, "active", "status")
}

func TestReadinessWithoutACheck_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	n, dir := real(t, 1).Node(0), t.TempDir()
	makeImage(t, isolationImage, dir)
	version := func(script string) string {
		return writeModel(t, map[string]string{"services.hcl": `
service "git" {
  type      = "image"
  image     = "./image.tar"
  isolation = "container"
  port "ssh" { to = 22 }
  port "http" { to = 3000 }
  port "debug" { to = 9229 }
  run {
    command        = ["trap exit TERM; ` + script + `; sleep 9999 & wait"]
    start_deadline = "5s"
  }
  update { steady = "1s" }
  state {}
}`}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")})
	}
	const both = "httpd -p 22; httpd -p 3000"
	says(t, n.DeployDir(version(both)), ExitDone, "the container does not listen on port 9229")

	const onlyLogs = "httpd -p 22; while sleep 0.2; do echo waiting >> /data/git.log; done"
	says(t, n.DeployDir(version(onlyLogs)), ExitRolledBack, "the container does not listen on port 3000, although the previous version did")

	const migrates = "until test -e /data/enough; do echo row >> /data/rows; sleep 0.2; done; "
	deployed(t, n.DeployDir(version(migrates+both), "--no-wait"))
	awaitOutput(t, n, "the service is working on its data", "status")
	deployed(t, cli(t, n, "exec", "git", "--", "touch", "/data/enough"))
	awaitOutput(t, n, "the container does not listen on port 9229", "status")
}
