//go:build linux

package testcluster

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// TestMirrorByHand has an owner who leaves nothing to the cluster, on real DRBD: the mirror is strict, and never fails over by itself.
//
//soak:mirror
func TestMirrorByHand(t *testing.T) {
	soak.Only(t)
	const (
		manualLine = "x-isonomia: {mirror: true, mirror_free: 512MiB, backups: {take_over: never}}\n"
		strictLine = "x-isonomia: {mirror: true, mirror_free: 512MiB, strict: true}\n"
	)
	l := newMirrorLab(t, startUserModePair(t), manualLine, byUpload, bySQLite)
	l.round("a take-over by hand", func(l *mirrorLab) {
		l.primary.PowerOff()
		l.awaitProblem("failover_blocked", "you must promote the replica yourself")
		Await(t, "the take-over", mirrorTimeout, func() error { // it is refused until the node is fenced
			return l.project.cli("restore", "--take-over", "--force", "--yes").Failure()
		})
		l.awaitHeir()
	})
	l.round("a restored primary leaves the mirror to its replica", func(l *mirrorLab) {
		l.restoreMachine(l.primary, false)
		l.primary.Revive()
		l.awaitHeir()
	})

	deployed(t, l.deploy(strictLine))
	l.round("strict writes wait for the replica", func(l *mirrorLab) {
		l.replica.PowerOff()
		l.awaitProblem("writes_blocked", "strict")
		l.awaitProblem("node_down", l.replica.Name)
		l.writeInVain(ingressAt(t, l.primary))
	})
	l.round("a strict mirror fails over", func(l *mirrorLab) {
		l.primary.PowerOff()
		l.await("the promotion", func(status Status) bool {
			return strings.Contains(l.events(), "in a failover from "+l.primary.Name)
		})
	})
}

// TestMirrorRenamedAndRecovered renames a mirrored volume, and then loses the whole cluster, on real DRBD.
//
//soak:mirror
func TestMirrorRenamedAndRecovered(t *testing.T) {
	soak.Only(t)
	c := startUserModePair(t)
	l := idleMirrorLab(t, c)
	deployed(t, l.deploy(mirrorLine))
	l.project.prints("web", "echo first >/data/note", "")
	deployed(t, l.project.cli("snapshot"))

	renamed := strings.Replace(labWeb, "data:/data", "files:/data", 1) + "volumes: {files: }\n" + mirrorLine
	r := l.project.up(renamed)
	t.Log(r.Stdout, r.Stderr)
	says(t, r, ExitFailed, "--abandon-volumes")
	deployed(t, l.project.up(renamed, "--abandon-volumes"))
	l.project.prints("web", "[ ! -e /data/note ]; echo other >/data/note", "")
	l.awaitPair()
	l.primary.PowerOff()
	l.awaitHeir()
	l.project.prints("web", "cat /data/note", "other")
	l.primary.Revive()
	l.awaitPair()
	deployed(t, l.deploy(mirrorLine, "--abandon-volumes")) // the former name finds its data, although they have failed over unused
	l.project.prints("web", "echo second >>/data/note; cat /data/note", "first second")

	store := remotetest.MemoryS3(t)
	bucket := startBucket(t, c, store)
	key := t.TempDir() + "/key"
	deployed(t, cli(t, c.Node(0), "recovery-key", key))
	deployed(t, cliWithEnv(t, c.Node(0), bucket.Env, "backup", "remote", "add", "far", bucket.URL.String()))
	l.awaitPair()
	l.compareDisks()
	deployed(t, cli(t, c.Node(0), "backup", "run"))
	for _, n := range c.Nodes() {
		n.PowerOff()
	}

	l = idleMirrorLab(t, startUserModePair(t))
	bucket = startBucket(t, l.c, store)
	r = cliWithEnv(t, l.c.Node(0), bucket.Env, "recover", "--from", bucket.URL.String(), "--recovery-key-file", key, "--yes")
	t.Log(r.Stdout, r.Stderr)
	deployed(t, r)
	l.awaitPair()
	l.compareDisks()
	l.primary.PowerOff()
	l.awaitHeir()
	l.project.prints("web", "cat /data/note", "first second")
}
