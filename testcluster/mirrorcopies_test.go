//go:build linux

package testcluster

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The tests of this file damage a copy of a mirror on real DRBD, behind its back.

// awaitProblem returns the first problem with a code whose message has a text.
func (s *mirrorSite) awaitProblem(code, text string) (found api.Problem) {
	s.t.Helper()
	s.await("the problem "+code+" with "+text, func(status Status) bool {
		i := slices.IndexFunc(status.Problems, func(p api.Problem) bool { return p.Code == code && strings.Contains(p.Message, text) })
		if i >= 0 {
			found = status.Problems[i]
		}
		return i >= 0
	})
	s.t.Logf("%s: %s (%s)", found.Code, found.Message, found.Hint)
	return found
}

// TestMirrorThatDoesNotMount gets out of that twice: by the other copy, and by snapshots.
//
//soak:mirror
func TestMirrorThatDoesNotMount(t *testing.T) {
	soak.Only(t)
	l := newMirrorLab(t, startUserModePair(t), mirrorLine, byUpload, bySQLite)
	l.round("the replica does not mount, and the primary returns", func(l *mirrorLab) {
		l.writers.resting.Store(true)
		deployed(t, l.project.cli("snapshot"))
		l.breakReplicaAndCutPrimary()
		problem := l.awaitProblem("primary_failing", "which is down")
		if !regexp.MustCompile(`does not mount on ` + l.replica.Name + `.*other copy is on ` + l.primary.Name + `.* data@\d`).MatchString(problem.Message) {
			t.Errorf("the problem does not name the ways out: %s", problem.Message)
		}
		says(t, l.project.cli("restore", "--take-over", "--yes"), ExitFailed, "has another copy")
		l.primary.Revive()
		hint := l.awaitProblem("primary_failing", l.primary.Name+". The newest").Hint
		deployed(t, cli(t, l.c.Node(0), append(strings.Fields(strings.Replace(hint, "--dry-run", "--yes", 1))[1:], "--system", labSystem)...))
	})

	l.project.prints("web", "echo saved >/data/note", "")
	l.compareDisks() // which also writes the note from the log to its place
	deployed(t, l.project.cli("snapshot"))
	l.project.prints("web", "echo late >/data/late; busybox sync", "")
	all, err := l.c.Node(0).API().Snapshots(t.Context(), labSystem, "volume-data")
	succeeded(t, err)
	Await(t, "a copy of the snapshot", mirrorTimeout, func() error {
		if now, err := l.c.Node(0).API().Snapshots(t.Context(), labSystem, "volume-data"); err != nil || len(now[0].Holders) < 2 {
			return fmt.Errorf("%+v: %w", now, err)
		}
		return nil
	})
	damaged, former := l.replica, l.primary
	l.breakReplicaAndCutPrimary()
	l.awaitProblem("primary_failing", "which is down")
	restored := l.project.cli("restore", fmt.Sprint("volume-data@", all[0].Generation), "--take-over", "--yes")
	t.Log(restored.Stdout, restored.Stderr)
	deployed(t, restored)
	l.awaitAcks()
	l.project.prints("web", "cat /data/note", "saved")
	former.Revive()
	l.awaitPair()
	l.compareDisks()
	l.await("the old copy", func(Status) bool { return strings.Contains(l.events(), "kept as snapshot") })
	deployed(t, cli(t, l.c.Node(0), "snapshots", "salvage", "--system", labSystem, "volume-data", "late"))
	l.project.prints("web", "cat /data/late", "late")

	repair := "cd " + dataDir + "/damaged/lab; du -m *.img; xfs_repair -fL *.img 2>&1; mount -o loop,nouuid *.img /mnt; cat /mnt/state/volume-data/live/note; umount /mnt"
	if out := l.sh(damaged, repair); !strings.HasSuffix(out, "saved\n") {
		t.Errorf("the repair of the disk that was set aside: %s", out)
	}
	says(t, l.project.cli("gc", "--yes"), ExitDone, "cannot be mounted")
	l.sh(damaged, "! ls "+dataDir+"/damaged/lab/*.img")
}

// breakReplicaAndCutPrimary destroys the beginning of the replica's XFS log, which nothing reads before a mount.
func (l *mirrorLab) breakReplicaAndCutPrimary() {
	l.primary.PowerOff()
	l.sh(l.replica, `start=$(xfs_db -rc sb -c 'print logstart' `+labMirrorDir+`/data.img | cut -d' ' -f3)
xfs_io -dc "pwrite -q -S 0x58 -b 1m $((start * 4096)) 64m" -c fsync `+labMirrorDir+`/data.img`)
}
