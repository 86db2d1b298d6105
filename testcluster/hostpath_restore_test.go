//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const pathsOfShop = `volumes: ["/srv/shop:/shop", "/srv/shop/uploads:/uploads", "/srv/disk:/disk", "/srv/settings:/settings", "rows:/rows"]`

func onNode(t *testing.T, n *Node, script string) {
	t.Helper()
	deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", script))
}

func TestHostPathsAreRestoredInPlace_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 1, WithHostPaths(), WithSystems("shop", "other"))
	n := c.Node(0)
	onNode(t, n, "cd /srv; mkdir -p shop/uploads shop/cache; touch settings; mount -t tmpfs -o size=2m none shop/cache")
	shop := newComposeProject(t, n, "shop")
	deployed(t, shop.up(composeService("web", "", pathsOfShop)+"volumes: {rows: }\n"))
	const files = "/shop/a /shop/cache/b /uploads/c /disk/d /settings /rows/e"
	write := func(text string) { shop.prints("web", "for f in "+files+"; do echo "+text+" > $f; done", "") }
	has := func(text string) { shop.prints("web", "cat "+files+"; ls /uploads", strings.Repeat(text+" ", 6)+"c") }
	write("good")
	key := addSiteRemote(t, n)
	deployed(t, cli(t, n, "backup", "run"))

	write("bad")
	shop.prints("web", "echo new > /uploads/new; busybox ln -s /srv/outside /shop/link", "")
	says(t, shop.cli("restore", "--dry-run"), 0, "In /srv/shop on n1, the restore deletes 2 files", `"uploads/new"`)
	says(t, shop.cli("restore", "--yes"), 0, "Files in /srv/shop: 2 deleted, 3 replaced")
	has("good")
	says(t, shop.cli("restore", "--dry-run", fmt.Sprint("/srv/shop@", snapshotBeforeRestore(shop, "path-srv-shop"))), 0, "deletes 0 files, replaces 3 and brings back 2")

	t.Log("a disk that is not mounted")
	mount := n.UnmountDisk()
	says(t, shop.cli("restore", "--yes", "--from-backup", "latest", "/srv/disk"), 1, "no disk is mounted at /srv/disk")
	mount()

	t.Log("a disk that is too small")
	shop.prints("web", "busybox head -c 1500000 /dev/urandom > /shop/cache/large", "")
	deployed(t, shop.cli("snapshot"))
	onNode(t, n, "rm /srv/shop/cache/large; mount -o remount,size=1m /srv/shop/cache")
	says(t, shop.cli("restore", "--yes"), 1, "no space left")

	t.Log("a disk with too few inodes")
	onNode(t, n, "mount -o remount,size=2m,nr_inodes=2 /srv/shop/cache")
	write("newer")
	says(t, shop.cli("restore", "--yes"), 1, "Nothing was changed", "more inodes")

	t.Log("a restore that fails half-way is undone")
	onNode(t, n, "mount -o remount,nr_inodes=100,ro /srv/shop/cache")
	says(t, shop.cli("restore", "--yes"), 4, "unchanged", "read-only")
	has("newer")
	onNode(t, n, "mount -o remount,rw /srv/shop/cache")

	t.Log("another system")
	other := newComposeProject(t, n, "other")
	deployed(t, other.up(composeService("gallery", "", `volumes: ["/srv/shop/uploads:/uploads:ro"]`)))
	says(t, shop.cli("restore", "--yes", "/srv/shop"), 1, "gallery of the system other")
	deployed(t, other.cli("undeploy", "--yes"))

	t.Log("an import gets the owners that containers see")
	archive := filepath.Join(t.TempDir(), "disk.tar")
	shop.prints("web", "chown 1000:50 /disk/d", "")
	deployed(t, shop.cli("snapshot"))
	deployed(t, cli(t, n, "snapshots", "export", "--system", "shop", "/srv/disk", "-o", archive))
	shop.prints("web", "busybox rm /disk/d", "")
	deployed(t, cli(t, n, "snapshots", "import", "--system", "shop", "/srv/disk", archive))
	deployed(t, shop.cli("restore", "--yes", "/srv/disk"))
	shop.prints("web", "stat -c %u:%g /disk /disk/d", "0:0 1000:50")

	t.Log("deleted paths")
	write("good")
	deployed(t, cli(t, n, "backup", "run"))
	onNode(t, n, "umount -l /srv/shop/cache")
	if r := cli(t, n, "backup", "run"); r.Code == 0 {
		t.Errorf("a backup has succeeded without the disk below its path: %s", r.Stdout)
	}
	onNode(t, n, "echo good > /srv/shop/cache/b")
	deployed(t, shop.cli("snapshot", "--new-disk", "/srv/shop"))
	onNode(t, n, "rm -r /srv/shop /srv/settings")
	deployed(t, shop.cli("restore", "--yes", "--from-backup", "latest"))
	has("good")

	shop.node = replaceSite(t, c, 1, WithHostPaths(), WithSystems("shop", "other")).Node(0)
	deployed(t, cli(t, shop.node, "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"))
	has("good")
	write("recovered")
	deployed(t, shop.cli("snapshot"))
}

// The node allows the path, but not its owners.
func TestHostPathWithTheIDsOfItsService_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	site := []Option{func(c *config) { c.hostPaths = true }, WithAgentArgs("--allow-path", hostPathsDir), WithSystems("shop", "other")}
	c := real(t, 1, site...)
	n := c.Node(0)
	shop := newComposeProject(t, n, "shop")
	deployed(t, shop.up(composeService("web", "", `volumes: ["/srv/disk/shop:/shop"]`)))
	shop.prints("web", "echo a > /shop/a; echo b > /shop/b; busybox chmod 600 /shop/*; chown 1000:50 /shop/b", "")
	says(t, cli(t, n, "backup", "remote", "add", "inside", "file:///srv/disk/shop/backups"), 1, "overlaps")
	key := addSiteRemote(t, n)
	onNode(t, n, "install -m 600 /dev/null /srv/disk/shop/private")
	says(t, cli(t, n, "backup", "run"), 1, `only root can read some files in /srv/disk/shop, such as "private"`)
	onNode(t, n, "rm /srv/disk/shop/private")
	deployed(t, cli(t, n, "backup", "run"))

	shop.node = replaceSite(t, c, 1, site...).Node(0)
	deployed(t, newComposeProject(t, shop.node, "other").up(composeService("first", "", "")+composeService("second", "", ""))) // they take the user ids of shop
	shop.node.UnmountDisk()
	onNode(t, shop.node, "mkdir /srv/disk/shop; echo newer > /srv/disk/shop/only")
	recovery := []string{"recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"}
	says(t, cli(t, shop.node, recovery...), ExitFailed, "--keep-files /srv/disk/shop", "--replace-files /srv/disk/shop")
	onNode(t, shop.node, "grep newer /srv/disk/shop/only")
	says(t, cli(t, shop.node, append(recovery, "--replace-files", "/srv/disk/shop")...), 0, "already has files (6 B in 1 file)", "had a disk mounted at /srv/disk")
	shop.prints("web", "cat /shop/*; touch /shop/c; stat -c %u:%g /shop/a /shop/b", "a b 0:0 1000:50")
	says(t, shop.cli("snapshots"), 0, "stray: ")
}

func snapshotBeforeRestore(p volumeProject, service string) (generation uint64) {
	p.Helper()
	all, err := p.node.API().Snapshots(p.Context(), p.system, service)
	succeeded(p.T, err)
	for _, snap := range all {
		if strings.Contains(snap.Why, "before") {
			generation = max(generation, snap.Generation)
		}
	}
	return generation
}

// No container may see a mixture of two states, and the restore ends without another command.
func TestInterruptedRestoreOfAHostPath_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	const files = 4000
	c := real(t, 1, WithHostPaths(), WithExt4(1<<30), WithSystems("shop"))
	n := c.Node(0)
	shop := newComposeProject(t, n, "shop")
	const count = `cat /shop/* | busybox sort | busybox uniq -c`
	service := composeService("web", "", `volumes: ["/srv/shop:/shop", "starts:/starts"]`)
	deployed(t, shop.up(strings.Replace(service, "exec httpd", count+" >> /starts/log; busybox sync; exec httpd", 1)+"volumes: {starts: }\n"))
	name := func(i int) string { return filepath.Join(n.HostPath("/srv/shop"), fmt.Sprintf("%04d", i)) }
	fill := func(text string) {
		for i := range files {
			succeeded(t, os.WriteFile(name(i), []byte(text+"\n"), 0o644))
		}
	}
	fill("good")
	deployed(t, shop.cli("snapshot"))
	snaps, err := n.API().Snapshots(t.Context(), "shop", "path-srv-shop")
	succeeded(t, err)
	var good uint64
	for _, snap := range snaps {
		good = max(good, snap.Generation)
	}
	for _, fault := range []func(){n.KillAgent, n.PowerOff} {
		fill("bad")
		go n.CLI(t.Context(), "restore", "--system", "shop", "--yes", fmt.Sprint("/srv/shop@", good))
		for deadline := time.Now().Add(smokeTimeout); ; { // a pause between two looks could miss the whole restore
			if _, err := os.Stat(name(files / 2)); err != nil {
				break
			} else if time.Now().After(deadline) {
				t.Fatal("the restore deletes nothing")
			}
		}
		fault()
		if _, err := os.Stat(filepath.Join(n.DataDir(), "stage/shop/path-srv-shop/in-place")); err != nil {
			t.Fatalf("the fault came too late: %v", err)
		}
		n.Revive()
		Await(t, "the end of the restore", 2*smokeTimeout, func() error { return shop.cli("exec", "web", "--", "/bin/sh", "-c", ":").Failure() })
		shop.prints("web", count, fmt.Sprint(files, " good"))
	}
	shop.prints("web", "busybox sort -u /starts/log", fmt.Sprint(files, " good"))
}

// The project has more volumes and paths than a snapshot group lists by name.
func TestManyVolumesAtOneMoment_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	const each = 20
	n := real(t, 1, WithHostPaths(), WithSystems("many")).Node(0)
	p := newComposeProject(t, n, "many")
	var first, second, declared []string
	for i := range each {
		first = append(first, fmt.Sprintf(`"v%02d:/m/v%02[1]d"`, i))
		second = append(second, fmt.Sprintf(`"/srv/p%02d:/m/p%02[1]d"`, i))
		declared = append(declared, fmt.Sprintf("v%02d: ", i))
	}
	services := composeService("a", "", "volumes: ["+strings.Join(first, ", ")+"]") + composeService("b", "", "depends_on: [a], volumes: ["+strings.Join(second, ", ")+"]")
	deployed(t, p.up(services+"volumes: {"+strings.Join(declared, ", ")+"}\n"))
	mark := func(text string) {
		for _, service := range []string{"a", "b"} {
			p.prints(service, "for d in /m/*; do echo "+text+" > $d/f; done", "")
		}
	}
	mark("one")
	deployed(t, p.cli("snapshot"))
	snaps, err := n.API().Snapshots(t.Context(), "many", "volume-v00")
	if succeeded(t, err); len(snaps) == 0 || len(snaps[len(snaps)-1].CutWith) != 2*each-1 || len(snaps[len(snaps)-1].CutLacks) > 0 {
		t.Fatalf("the snapshots are not of one moment: %+v", snaps)
	}
	mark("two")
	deployed(t, p.cli("snapshot", "/srv/p00"))
	deployed(t, p.cli("restore", "--yes"))
	for _, service := range []string{"a", "b"} {
		p.prints(service, "cat /m/*/f | busybox uniq -c", fmt.Sprint(each, " one"))
	}
}
