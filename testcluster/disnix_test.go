//go:build linux

package testcluster

import (
	_ "embed"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

//go:embed testdata/disnix/make.sh
var makeDisnix string

const busyboxPath = "/nix/store/00000000000000000000000000000000-busybox"

const busyboxJob = `
service "tools" {
  type      = "package"
  instances = 1
  package   = "` + busyboxPath + `"
}

service "look" {
  type = "job"
  uses = ["tools"]
  run {
    command = ["busybox", "grep", "/nix/store/.*libc.so", "/proc/self/maps"]
  }
}
`

// TestFromDisnix_Long goes from a manifest to a service that answers with Dysnomia's data. The store is a directory of the
// test, so no node has its paths.
func TestFromDisnix_Long(t *testing.T) {
	for _, program := range []string{"nix-store", "patchelf", "busybox", "xz"} {
		if _, err := exec.LookPath(program); err != nil {
			testkit.Missing(t, "%s", program)
		}
	}
	c := real(t, 2, WithAgentArgs("--allow-root"))
	dir := t.TempDir()
	script := exec.CommandContext(t.Context(), "sh", "-c", makeDisnix)
	script.Dir = dir
	if out, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	n, model := c.Node(0), filepath.Join(dir, "model")
	run := func(want string, args ...string) string {
		t.Helper()
		r := n.machine.run(t.Context(), []space{spaceNet, spaceUTS}, n.program, args, []string{"NIX_REMOTE=" + dir, "NIX_CONFIG=build-users-group =", "ISONOMIA_NODE=" + n.Socket()})
		if err := r.Failure(); err != nil || !regexp.MustCompile(want).MatchString(r.Stdout+r.Stderr) {
			t.Fatalf("%v: want %q, got %v: %s%s", args, want, err, r.Stdout, r.Stderr)
		}
		return r.Stdout
	}
	edit := func(old, with string) {
		t.Helper()
		file := filepath.Join(model, "services.hcl")
		text, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(text), old) || os.WriteFile(file, []byte(strings.Replace(string(text), old, with, 1)), 0o644) != nil {
			t.Fatalf("replace %s in %s: %v", old, text, err)
		}
	}

	run("needs dep.pagedata.path", "import", "disnix", dir+"/manifest.xml", "-o", model)
	run("", "config", "check", model)
	edit(`"/srv/pages"`, "dep.pagedata.path")
	edit("run {", `health { command = ["busybox", "nc", "127.0.0.1", "5000", "-e", "true"] }
		update { lock = ["`+busyboxPath+`/bin/sh", "-c", "echo asked >$STATE_DIRECTORY/lock"] }
		run {`)
	if r := n.CLI(t.Context(), "import", "disnix", dir+"/manifest.xml", "-o", model); r.Code == 0 || !strings.Contains(r.Stderr, "exists") {
		t.Fatalf("a second import: %+v", r)
	}
	run(`Sent [\d.]+ Mi?B`, "deploy", model, "--yes")
	run("fileset/pageData, snapshot 1", "import", "dysnomia", dir+"/dysnomia")
	run("", "restore", "pagedata", "--yes")
	c.AwaitSettled(smokeTimeout, 1)
	Await(t, "the imported page", smokeTimeout, func() error {
		resp, err := n.HTTP(smokeTimeout).Get("http://" + netip.AddrPortFrom(c.Node(1).Address(), 5000).String() + "/uploads/note")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		if err == nil && string(page) != "from Disnix\n" {
			t.Errorf("the page: %q", page)
		}
		return err
	})
	if store := run("-libc", "exec", "webapp", "--", "busybox", "ls", "/nix/store"); strings.Contains(store, "0-unrelated") {
		t.Errorf("more than the closure: %s", store)
	}
	run("root:", "exec", "webapp", "--", "busybox", "cat", busyboxPath+"/passwd")
	run("wrapper does activate", "logs", "legacy")
	run("-libc", "exec", "legacy", "--", busyboxPath+"/bin/busybox", "ls", "/nix/store")

	edit("httpd -f", "httpd -v -f")
	edit(`service "legacy"`, busyboxJob+`service "legacy"`)
	run(`Sent \d+ (B|bytes)`, "deploy", model, "--yes") // the node has the store paths of the new package
	run("asked", "exec", "webapp", "--", "sh", "-c", "cat $STATE_DIRECTORY/lock")
	run("-libc/lib/libc.so", "logs", "look")
	if r := c.Node(1).Exec(t.Context(), "/usr/bin/test", "-e", busyboxPath); r.Code != 1 {
		t.Errorf("the node itself sees the closure: %+v", r)
	}
}
