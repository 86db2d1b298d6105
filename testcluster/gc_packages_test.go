//go:build linux

package testcluster

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestGCFreesPackages_Long: gc frees the disk of another node, and spares what a client still uploads and what a rollback needs.
func TestGCFreesPackages_Long(t *testing.T) {
	const size = 1 << 20
	const model = `
service "site" {
  type    = "fileset"
  package = "./site"
  build { command = ["sh", "-c", "cp blob $out/; head -c 1M /dev/urandom > $out/built"] }
}
distribution { pin = { site = ["n2"] } }
`
	c := real(t, 2)
	n1, n2, dir := c.Node(0), c.Node(1), t.TempDir()
	newVersion := func(command ...string) []byte {
		blob := make([]byte, size)
		rand.Read(blob)
		succeeded(t, os.MkdirAll(dir+"/site", 0o755), os.WriteFile(dir+"/site/blob", blob, 0o644), os.WriteFile(dir+"/services.hcl", []byte(model), 0o644))
		deployed(t, cli(t, n2, append(command, dir)...))
		return blob
	}
	used := func() (bytes int64) {
		out, err := exec.Command("sh", "-c", `cd "$0" && du -scB1 store packages | tail -1`, n2.DataDir()).Output()
		if _, unread := fmt.Sscan(string(out), &bytes); err != nil || unread != nil {
			t.Fatalf("du: %q, %v", out, err)
		}
		return bytes
	}
	first := newVersion("deploy", "--yes")
	newVersion("deploy", "--yes")
	uploader := n2.API()
	if _, err := uploader.Missing(t.Context(), []string{strings.Repeat("ab", 32)}); err != nil {
		t.Fatal(err)
	}
	newVersion("plan")

	before := used()
	said := cli(t, n1, "gc", "--yes").Stdout
	for text, want := range map[string]bool{"of site on n2: 2": true, "recent packages on n2 are kept": true, "Freed 2": true, "build output": false} {
		if strings.Contains(said, text) != want {
			t.Errorf("want %q: %t, in\n%s", text, want, said)
		}
	}
	succeeded(t, uploader.EndUpload(t.Context()))
	gc, named := collect(t, n1), map[api.PackageKind]int64{}
	for _, node := range gc.Packages {
		for _, p := range node.Unused {
			named[p.Kind] += p.Size
		}
	}
	if named[api.PackageBuilt] < size || named[api.PackageBuilt]+named[api.PackageUploaded] < 2*size {
		t.Errorf("the source and the output of the plan are not named: %+v", gc.Packages)
	}
	if freed := before - used(); freed < 4*size {
		t.Errorf("%d bytes were freed, want those of the plan and of the first version's directory", freed)
	}
	if said := cli(t, n1, "gc", "--yes").Stdout; said != "There is nothing to delete.\n" {
		t.Errorf("once more: %q", said)
	}

	deployed(t, cli(t, n1, "rollback", "--yes"))
	link, _ := os.Readlink(filepath.Join(n2.DataDir(), "state/default/site/view/blob"))
	if got := n2.Exec(t.Context(), "/bin/cat", link); !bytes.Equal([]byte(got.Stdout), first) {
		t.Errorf("the rollback did not bring back the first version: %s", got.Stderr)
	}
	deployed(t, n1.DeployDir(dir)) // its build is recorded, but has to run again
}
