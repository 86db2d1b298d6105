//go:build linux

package testcluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestComposeEditsReachTheService_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/bin/git")
	c := real(t, 1)
	p := newComposeProject(t, c.Node(0), "shop")
	// The service reads its configuration only when it starts.
	const services = "  web: {image: ./image.tar, command: ['cat /conf/app.conf > /data/seen; exec sleep 1d'], stop_signal: SIGKILL, healthcheck: {test: 'cat /data/seen'}, " +
		"tmpfs: /data, deploy: {update_config: {monitor: 1ms}}, volumes: ['./conf:/conf']}\n"
	edit := func(text string) {
		p.write("conf/app.conf", text)
		p.write("conf/local.db", text)
	}
	sees := func(want string) { p.prints("web", "cat /data/seen /conf/local.db", want+" first") }
	succeeded(t, os.Mkdir(filepath.Join(p.dir, "conf"), 0o755))
	edit("first\n")
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", `cd "$0"; git init; git add conf/app.conf`, p.dir).CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	deployed(t, p.up(services))

	edit("second\n")
	says(t, p.up(services), 0, "./conf/app.conf", "--copy-edits", "Unchanged")
	sees("first")
	p.prints("web", "echo kept >/own; cat /own", "kept")
	says(t, p.up(services, "--copy-edits", "--json"), 0, `"copied_edits"`)
	p.prints("web", "cat /own", "kept")
	sees("second")
	says(t, p.up(services, "--copy-edits"), 0, "Nothing was done")

	deployed(t, p.cli("stop", "web"))
	edit("stopped\n")
	says(t, p.up(services, "--copy-edits", "--start-stopped"), 0, "Copied 1 file")
	sees("stopped")

	deployed(t, p.cli("undeploy", "--yes"))
	edit("undeployed\n")
	says(t, p.up(services, "--copy-edits"), 0, "Restarting web")
	sees("undeployed")

	edit("forgotten\n")
	deployed(t, p.up(services, "--forget-edits"))
	says(t, p.up(services, "--copy-edits"), 0, "Nothing was done")
}
