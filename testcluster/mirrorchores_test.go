//go:build linux

package testcluster

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// TestMirrorChores does an owner's routine work on real DRBD, with a slow line between its nodes. The primary
// is upgraded with a seventh of a processor.
//
//soak:mirror
func TestMirrorChores(t *testing.T) {
	soak.Only(t)
	Require(t)
	later := LaterBuild(t)
	c := startUserModePair(t)
	later = c.AddProgram(later, "later")
	c.Shape(c.Node(1), c.Node(2), Path{RoundTrip: 60 * time.Millisecond, Jitter: 10 * time.Millisecond, Mbit: 20})
	l := newMirrorLab(t, c, mirrorLine, byUpload, bySQLite)
	l.round("upgrade", func(l *mirrorLab) {
		began := time.Now()
		l.awaitAcks()
		defer limitProcessor(t, l.primary, 0.15)()
		for _, n := range c.Nodes() {
			n.Restart(WithProgram(later))
			l.awaitPair()
		}
		l.servesOn(began)
	})
	l.round("a new agent gets no lease, while the mirror's link is down", func(l *mirrorLab) {
		began := time.Now()
		l.awaitAcks()
		l.primary.Restart(WithProgram(later))
		l.awaitPair()
		c.Partition([]*Node{c.Node(0)}, []*Node{c.Node(1)}, []*Node{c.Node(2)})
		l.writeInVain(ingressAt(t, l.primary))
		c.Heal()
		l.servesOn(began)
	})
	l.round("backup and drill", func(l *mirrorLab) {
		bucket := startBucket(t, c, remotetest.MemoryS3(t))
		deployed(t, cli(t, c.Node(0), "recovery-key", t.TempDir()+"/key"))
		deployed(t, cliWithEnv(t, c.Node(0), bucket.Env, "backup", "remote", "add", "far", bucket.URL.String()))
		deployed(t, l.project.cli("exec", "web", "--", "sh", "-c", "echo saved > /data/note"))
		deployed(t, cli(t, c.Node(0), "backup", "run"))
		deployed(t, l.project.cli("drill", "volume-data"))
	})
	l.round("switchover", func(l *mirrorLab) {
		l.without(l.primary, func() { deployed(t, l.project.cli("promote", "web", "--yes")) })
	})
	deployed(t, l.project.cli("snapshot"))
	deployed(t, l.project.cli("exec", "web", "--", "sh", "-c", "echo mistake > /data/note"))
	deployed(t, l.project.cli("restore", "volume-data", "--yes"))
	l.awaitPair()
	restored := time.Now()
	l.cutPrimary()
	l.judge(restored)
	says(t, l.project.cli("cp", "web:/data/note", "-"), ExitDone, "saved")
}
