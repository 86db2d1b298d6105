//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// TestStoredProjectOfARelease_Long lets a release store two deployments of a Compose project, and a container's writable layer.
// After the upgrade the container keeps its files, and the project can be shown, deployed and rolled back without its checkout.
// A project of the latest release stays unchanged. A site that cb9a0d2 published for labels without traefik.enable is closed by the next deployment, and stays closed.
//
//ci:core
//ci:releases
//soak:releases
func TestStoredProjectOfARelease_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	t.Parallel()
	release.EachSince(t, release.Sixth, func(t *testing.T, r release.Release) {
		t.Parallel()
		t.Run("cold", func(t *testing.T) { storedProjectOfARelease(t, r, upgradeCold) })
		if r == release.Latest {
			t.Run("rolling", func(t *testing.T) {
				storedProjectOfARelease(t, r, func(t *testing.T, c *Cluster) { upgradeRolling(t, c, func(*Node) {}) })
			})
		}
	})
}

func storedProjectOfARelease(t *testing.T, r release.Release, upgrade func(*testing.T, *Cluster)) {
	c := released(t, r)
	p := newComposeProject(t, c.Node(0), "shop")
	services := "  # a comment of the owner\n" +
		composeService("blog", "nodes: n1", `environment: [DB_PASSWORD, TZ], volumes: ["./notes.txt:/notes", "posts:/posts"]`) + "volumes: {posts: {}}\n"
	p.write(".env", "DB_PASSWORD=first-word\nTZ=UTC\n")
	deployed(t, p.up(services))
	p.write(".env", "DB_PASSWORD=second-word\nTZ=CET\n")
	deployed(t, p.up(services))
	p.prints("blog", "echo post >/posts/a; echo layer >/own; busybox chown 33 /own; busybox rm /bin/touch; echo more >>/notes; busybox sync", "")
	site := newComposeProject(t, c.Node(0), "site")
	notEnabled := composeService("admin", "nodes: n2", "labels: {traefik.http.routers.admin.rule: 'Host(`admin.test`)', traefik.http.services.admin.loadbalancer.server.port: 80}")
	if r == release.Sixth {
		deployed(t, site.up(notEnabled))
		says(t, site.cli("ingress"), ExitDone, "admin.test")
	}
	const values = "echo $DB_PASSWORD $TZ; cat /posts/a"
	isAsTheReleaseLeftIt := func() {
		t.Helper()
		Await(t, "a container", smokeTimeout, func() error { return p.cli("exec", "blog", "--", "/bin/sh", "-c", ":").Failure() })
		p.prints("blog", values+" /own /notes; busybox stat -c %u /own; test ! -e /bin/touch", "second-word CET post layer first more 33")
	}

	mixed := newComposeProject(t, c.Node(0), "mixed")
	deployed(t, mixed.up(composeService("old", "nodes: n1", "")))

	upgrade(t, c)
	isAsTheReleaseLeftIt()
	says(t, cli(t, p.node, "config", "show", "--system", p.system, "compose.yaml"), ExitDone, "# a comment of the owner")
	if r == release.Sixth { // it sealed only the values that looked like passwords
		says(t, p.cli("history", "2"), ExitDone, "-  TZ=UTC", "+  TZ=CET")
	} else {
		says(t, p.cli("history", "2"), ExitDone, "+  TZ=(the secret TZ), changed")
		says(t, p.up(services), ExitDone, "Unchanged")
	}
	deployed(t, p.cli("restart", "blog"))
	isAsTheReleaseLeftIt()
	Await(t, "the end of the upgrade", smokeTimeout, func() error { return p.cli("up").Failure() })
	isAsTheReleaseLeftIt()
	oldContainerTalksToNewOnes(t, mixed, r)
	succeeded(t, os.Remove(filepath.Join(p.dir, ".env")))
	deployed(t, p.up(services))
	isAsTheReleaseLeftIt()

	rollback := []string{"rollback", "--yes", "--to", "1"}
	if r == release.Sixth {
		deployed(t, site.up(notEnabled))
		says(t, site.cli("rollback", "--yes"), ExitFailed, "may publish more of admin.test")
		if listed := site.cli("ingress"); listed.Failure() != nil || strings.Contains(listed.Stdout, "admin.test") {
			t.Errorf("the site that Traefik kept private is still published: %v", listed)
		}
		says(t, p.cli(rollback...), ExitFailed, "data in its volume at /notes") // the release had no volume for it
		rollback = append(rollback, "--abandon-volumes")
	}
	deployed(t, p.cli(rollback...))
	p.prints("blog", values, "first-word UTC post")
	deployed(t, p.cli("down"))
	deployed(t, p.cli("up"))
	p.prints("blog", values+"; test ! -e /own", "first-word UTC post")
}

// oldContainerTalksToNewOnes adds containers to a project. Under cb9a0d2, its service old has got no address of its own.
func oldContainerTalksToNewOnes(t *testing.T, p volumeProject, r release.Release) {
	Await(t, "the old container", smokeTimeout, func() error { return p.cli("exec", "old", "--", "touch", "/data/running").Failure() })
	deployed(t, p.up(composeService("old", "nodes: n1", "")+composeService("near", "nodes: n1", "")+composeService("far", "nodes: n2", "")))
	p.prints("old", "ls /data", "running") // a restart would have emptied the tmpfs
	if r == release.Sixth {
		p.prints("old", "hostname -i", "172.29.254.250")
	}
	for _, way := range [][2]string{{"old", "near"}, {"near", "old"}, {"old", "far"}, {"far", "old"}} {
		Await(t, fmt.Sprint(way), smokeTimeout, func() error {
			return p.cli("exec", way[0], "--", "sh", "-c", "busybox wget -Y off -qO- http://"+way[1]+"/hostname | grep -x "+way[1]).Failure()
		})
	}
}
