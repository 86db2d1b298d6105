//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// shellImage makes shell.tar in a directory, as docs/models/IMAGES.md does.
const shellImage = `mkdir files && cp --parents -L /bin/sh $(ldd /bin/sh | grep -o '/lib[^ ]*') files && tar -C files -cf layer.tar . &&
echo '{"config": {"Entrypoint": ["/bin/sh", "-c"]}}' > config.json && echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json &&
tar -cf shell.tar config.json manifest.json layer.tar`

// TestWhatANodeAllows: a service gets the capabilities and paths that its node allows. No type, setting or link gives it more.
func TestWhatANodeAllows(t *testing.T) {
	testkit.NeedOverlays(t)
	c := real(t, 1, WithAgentArgs("--allow-capability", "NET_RAW", "--allow-path", "/run/media"))
	n := c.Node(0)
	deployed(t, n.Exec(t.Context(), "/bin/sh", "-c", "mkdir -p /run/media/films && cd /run/media && echo film > films/a && chmod -R a+rwX . && ln -s /run out"))
	dir := writeModel(t, map[string]string{"files/bin/wrapper": "#!/bin/sh\n", "image/.keep": ""}, nil)
	if out, err := exec.Command("sh", "-c", "cd $0/image && "+shellImage, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	deploy := func(service string) Result {
		if err := os.WriteFile(filepath.Join(dir, "services.hcl"), []byte("service \"x\" {\n"+service+"\n}"), 0o644); err != nil {
			t.Fatal(err)
		}
		return cli(t, n, "deploy", "--yes", dir)
	}
	job := func(run string) string {
		const look = `read a < /films/a; read b < /etc/one; echo $a $b; echo no > /films/b; while read l; do echo $l; done < /proc/self/status`
		return fmt.Sprintf("type = \"job\"\nimage = \"./image/shell.tar\"\nrun {\ncommand = [%q]\n%s\n}", look, run)
	}
	const files = "package = \"./files\"\n"
	says(t, deploy(files+`type = "wrapper"`), ExitFailed, "--allow-root")
	says(t, deploy(job(`capabilities = ["SETUID"]`)), ExitFailed, "--allow-capability")
	says(t, deploy(job(`mounts = ["/run/media/../node:/x"]`)), ExitFailed, "--allow-path")
	says(t, deploy(files+"type = \"package\"\nsettings = { targetDir = \"/run/other\" }"), ExitFailed, "--allow-path")
	says(t, deploy(files+"type = \"package\"\nsettings = { targetDir = \"/run/media/out/other\" }"), ExitRolledBack, "--allow-path /run/other")
	says(t, deploy(job(`mounts = ["/run/media/out/node:/x"]`)), ExitRolledBack, "symbolic link")

	says(t, deploy(job("capabilities = [\"cap_net_raw\"]\n"+`mounts = ["/run/media/films:/films:ro", "/run/media/films/a:/etc/one"]`)), 0,
		"x has the capability NET_RAW and may read /run/media/films")
	says(t, cli(t, n, "logs", "x"), 0, "film film", "Read-only file system", "CapEff: 0000000000002000", "NoNewPrivs: 1")
}

// TestTypeAfterAProcess_Long: the files that a process has left are no place for another type, and the process runs on. A shell in a fileset has the service's user.
func TestTypeAfterAProcess_Long(t *testing.T) {
	n := real(t, 1).Node(0)
	deploy := func(service string) Result {
		return n.DeployDir(writeModel(t, map[string]string{"services.hcl": "service \"x\" {\n" + service + "\n}"}, nil))
	}
	const fileset = "type = \"fileset\"\nsettings = { stateDirs = \"up\" }"
	deployed(t, deploy("type = \"process\"\nrun { command = [\"sleep\", \"1000\"] }"))
	deployed(t, cli(t, n, "exec", "x", "--", "sh", "-c", "ln -s /etc $STATE_DIRECTORY/kept"))
	says(t, deploy(fileset), ExitRolledBack, "move them away")
	deployed(t, cli(t, n, "exec", "x", "--", "sh", "-c", "rm $STATE_DIRECTORY/kept"))
	deployed(t, deploy(fileset))
	says(t, cli(t, n, "exec", "x", "--", "sh", "-c", "touch up/file && id -u"), 0, "70000")
}
