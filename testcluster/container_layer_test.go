//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestContainerKeepsItsFiles_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 1, WithAgentArgs("--allow-owners", "/tmp/site"))
	n := c.Node(0)
	onNode := func(script string) Result { return n.Exec(t.Context(), "/bin/sh", "-ec", script) }
	deployed(t, onNode("mkdir -p -m 777 /tmp/site /tmp/outside"))
	shop := newComposeProject(t, n, "shop")
	services := composeService("blog", "nodes: n1", `volumes: ["./notes.txt:/notes", "/tmp/site/blog/config:/config"]`)
	says(t, shop.up(services), ExitDone, "will be created")

	shop.prints("blog", "echo kept >/note; busybox chown 33 /note /notes; echo more >>/notes; touch /config/a; busybox ls /.dockerenv", "/.dockerenv")
	shop.prints("blog", "for f in /etc/hosts /etc/resolv.conf /etc/hostname /.dockerenv; do busybox ln -sf /tmp/outside/file $f; done", "")
	deployed(t, shop.cli("restart", "blog"))
	shop.prints("blog", "cat /note /notes; busybox stat -c %u /note /notes", "kept first more 33 33")
	deployed(t, onNode("test ! -e /tmp/outside/file"))

	says(t, shop.cli("kill", "blog"), ExitDone, "Sent SIGKILL")
	says(t, shop.cli("wait", "blog"), 137, "exited with status code 137")
	says(t, shop.cli("cp", "blog:/note", "-"), ExitDone, "kept")
	deployed(t, shop.cli("cp", filepath.Join(shop.dir, "notes.txt"), "blog:/mended"))
	says(t, shop.cli("start", "blog"), ExitDone)
	shop.prints("blog", "cat /mended", "first")
	deployed(t, onNode("test ! -e /tmp/outside/file"))
	says(t, shop.cli("rm", "--force", "blog"), ExitDone, "No stopped containers")

	hasLayer := func() bool {
		return strings.Contains(cli(t, n, "df", "--json").Stdout, `"layer"`)
	}
	if !hasLayer() {
		t.Error("df does not count the layer")
	}
	deployed(t, shop.up(services, "--force-recreate"))
	shop.prints("blog", "test ! -e /note && cat /notes", "first more")
	deployed(t, shop.cli("undeploy", "--yes"))
	Await(t, "the end of the layers", smokeTimeout, func() error {
		if left, _ := filepath.Glob(filepath.Join(n.DataDir(), "layers", "*")); len(left) > 0 { // df omits those that are being deleted
			return fmt.Errorf("%q are left", left)
		}
		if hasLayer() {
			return fmt.Errorf("df still shows a layer on %s", n.Address())
		}
		return nil
	})

	deployed(t, onNode("rm -r /tmp/site/blog"))
	says(t, shop.up(services), ExitFailed, "has used /tmp/site/blog/config before")

	shop.write("compose.yaml", "name: shop\nservices:\n"+composeService("new", "nodes: n1", "volumes: [/cache]"))
	deployed(t, shop.cli("create", "--file", filepath.Join(shop.dir, "compose.yaml")))
	deployed(t, shop.cli("cp", filepath.Join(shop.dir, "notes.txt"), "new:/cache/early"))
	deployed(t, shop.cli("snapshot", "new"))
	says(t, shop.cli("start", "new"), ExitDone)
	shop.prints("new", "cat /cache/early", "first")
}

func TestContainerMovesWithItsFiles_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	shop := newComposeProject(t, real(t, 2).Node(0), "shop")
	on := func(nodes string) string {
		return strings.Replace(composeService("blog", "nodes: ["+nodes+"]", ""), "exec httpd", "test ! -e /not-on-$$ISONOMIA_NODE && exec httpd", 1)
	}
	deployed(t, shop.up(on("n1")))
	shop.prints("blog", "echo one >/accounts; busybox rm /etc/passwd", "")
	deployed(t, shop.up(on("n1, n2")))
	says(t, cli(t, shop.node, "drain", "--yes", "n1"), ExitDone, "Nothing is left on n1")
	shop.prints("blog", "test ! -e /etc/passwd && echo two >>/accounts; echo >/not-on-n1; cat /accounts", "one two")

	deployed(t, cli(t, shop.node, "drain", "--undo", "n1"))
	says(t, cli(t, shop.node, "drain", "--yes", "n2"), ExitFailed, "is undone", "blog did not come up on n1")
	shop.prints("blog", "busybox rm /not-on-n1; echo three >>/accounts; echo $ISONOMIA_NODE", "n2")
	deployed(t, shop.up(on("n1")))
	shop.prints("blog", "cat /accounts; echo $ISONOMIA_NODE", "one two three n1")
}
