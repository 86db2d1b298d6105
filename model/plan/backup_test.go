package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const backupDay = 24 * time.Hour

// withRemote has the service db and the remote far.
func withRemote(t *testing.T, stateBlock string) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", stateBlock))
	c.Must(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far", Since: modeltest.Epoch}})
	return c
}

func TestWhatABackupHolds(t *testing.T) {
	t.Parallel()
	for words, want := range map[string]string{"": "", "a b c": "c", "a+ b+ c d": "db", "a b+": "b", "a+ b c-": "cba"} {
		c, got := withRemote(t, "state {}"), ""
		addSnapshots(c, words)
		for _, snap := range snapshots.BackupSnapshots(c.S.ServiceSnapshots("default", "db")) {
			got += snap.ID
		}
		if got != want {
			t.Errorf("of %q: %q, not %q", words, got, want)
		}
	}
}

func TestOptOutOutlastsItsService(t *testing.T) {
	t.Parallel()
	c := withRemote(t, "state { offsite = false }")
	addSnapshots(c, "a")
	deployed := snapshots.BackedUp(c.S, "far")
	c.Run(modeltest.Service("web", ""))
	if got := append(deployed, snapshots.BackedUp(c.S, "far")...); len(got) > 0 {
		t.Errorf("backed up: %v", got)
	}
}

func TestRemoteSchedulesSnapshots(t *testing.T) {
	t.Parallel()
	for block, want := range map[string][2]time.Duration{ // the first one, and the next
		"state {}":                  {10 * time.Minute, backupDay},
		`state { every = "5m" }`:    {5 * time.Minute, 5 * time.Minute},
		`state { every = "168h" }`:  {10 * time.Minute, 7 * backupDay},
		"state { offsite = false }": {},
	} {
		c := withRemote(t, block)
		r := c.Instance("db")
		r.At = modeltest.Epoch
		for _, after := range want {
			if due, scheduled := snapshots.NextSnapshot(c.S, r); scheduled != (after > 0) || scheduled && due.Sub(r.At) != after {
				t.Errorf("%s: due at %v (%v), not after %v", block, due, scheduled, after)
			}
			addSnapshots(c, "a")
		}
	}
}

// pruned adds a backup at each of the times, pruning after each, and returns those that are left, the last first.
func pruned(s *state.State, keep time.Duration, left []snapshots.StoredBackup, from time.Time, step time.Duration, n int) []snapshots.StoredBackup {
	r := s.Remotes.At("far")
	r.Keep = keep
	for i := range n {
		at := from.Add(time.Duration(i) * step)
		left = append([]snapshots.StoredBackup{{ID: at.String(), At: at, States: map[string]bool{"default/db/process": false}}}, left...)
		kept := snapshots.RetainBackups(s, r, left)
		left = slices.DeleteFunc(left, func(b snapshots.StoredBackup) bool { return kept[b.ID] == "" })
	}
	return left
}

func TestBackupsThinOutWithAge(t *testing.T) {
	t.Parallel()
	s := withRemote(t, "state {}").S
	left := pruned(s, 0, nil, modeltest.Epoch, backupDay, 500)
	left = pruned(s, 0, left, left[0].At.Add(time.Hour), 20*time.Minute, 200)
	reasons := map[snapshots.KeepReason]int{}
	for _, why := range snapshots.RetainBackups(s, s.Remotes.At("far"), left) {
		reasons[why]++
	}
	for why, want := range map[snapshots.KeepReason]int{snapshots.KeptRecent: 18, snapshots.KeptHourly: 42, snapshots.KeptDaily: 28, snapshots.KeptWeekly: 22, snapshots.KeptMonthly: 6} {
		if got := reasons[why]; got < want || got > want+1 {
			t.Errorf("%d are %s, not %d", got, why, want)
		}
	}
}

func TestWrongClockExpiresNoBackup(t *testing.T) {
	t.Parallel()
	s := withRemote(t, "state {}").S
	before := pruned(s, 20*backupDay, nil, modeltest.Epoch, backupDay, 15)
	for _, jump := range []time.Duration{3650 * backupDay, 30 * backupDay, -3650 * backupDay} {
		left := pruned(s, 20*backupDay, before, before[0].At.Add(jump), time.Minute, 100)
		left = pruned(s, 20*backupDay, left, before[0].At.Add(2*time.Hour), time.Minute, 1)
		if len(left) != len(before)+101 {
			t.Errorf("after a jump of %v and back, %d are left", jump, len(left))
		}
		if left = pruned(s, 20*backupDay, left, before[0].At.Add(backupDay), backupDay, 30); len(left) != 21 {
			t.Errorf("a month after a jump of %v, %d are left", jump, len(left))
		}
	}
}

func TestLastGoodBackupsStay(t *testing.T) {
	t.Parallel()
	s, db := withRemote(t, "state {}").S, "default/db/process"
	s.Drills = s.Drills.Set(db, state.Drills{Remotes: map[string]state.RemoteDrills{"far": {Passed: state.Drill{Backup: "6"}}}})
	backups := []snapshots.StoredBackup{{Broken: true}, {}, {States: map[string]bool{db: false}}, {Broken: true, States: map[string]bool{db: true}},
		{States: map[string]bool{db: true}}, {States: map[string]bool{db: true, "default/deleted/process": true}}, {}, {}}
	for i := range backups {
		backups[i].ID, backups[i].At = fmt.Sprint(i), modeltest.Epoch.Add(-time.Duration(i)*backupDay)
	}
	r := s.Remotes.At("far")
	r.Keep = time.Hour
	const want = "map[0:newest 1:newest 2:last copy 3:last verified 4:last verified 6:last drilled]"
	if got := fmt.Sprint(snapshots.RetainBackups(s, r, backups)); got != want {
		t.Errorf("%s, not %s", got, want)
	}
}

func TestStoppedStateGetsALastSnapshot(t *testing.T) {
	t.Parallel()
	for block, want := range map[string]bool{"state {}": true, "state {\nevery = \"5m\"\noffsite = false\n}": false} {
		c := withRemote(t, block)
		addSnapshots(c, "a")
		adjust(t, c, state.KindStop, halt(true, "db"), nil)
		r := c.Instance("db")
		r.At = modeltest.Epoch.Add(time.Hour)
		_, last := snapshots.NextSnapshot(c.S, r)
		c.AddSnapshot("db", state.Snapshot{ID: "b", At: r.At})
		if _, more := snapshots.NextSnapshot(c.S, r); last != want || more {
			t.Errorf("%s: a last one: %v; more: %v", block, last, more)
		}
	}
}

func TestStoppedServiceCanBeSavedAfterItsNodeWasDown(t *testing.T) {
	t.Parallel()
	c := withRemote(t, "state {}")
	adjust(t, c, state.KindStop, halt(true, "db"), nil)
	node := c.S.NodeName(c.Instance("db").Node)
	c.Down(node)
	c.Up(node)
	c.Settle()
	if r := c.Instance("db"); !state.RestsWithData(c.S, r) {
		t.Errorf("it is %s, and may run: %v", r.Phase, r.MayRun)
	}
}

// Over missing data, no snapshot comes between an import and its restore.
func TestRestoredImportIsRecovered(t *testing.T) {
	t.Parallel()
	c := withRemote(t, "state {}")
	addSnapshots(c, "a")
	c.Must(state.TakeSnapshot{Epoch: 1, Foreign: true, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "b", Node: "id-n1"}})
	for _, want := range []string{"a", "b"} {
		usable := snapshots.UsableSnapshots(snapshots.BackupSnapshots(c.S.ServiceSnapshots("default", "db")), "default/db/process")
		if got := usable[len(usable)-1].ID; got != want {
			t.Errorf("a recovery takes %s, not %s", got, want)
		}
		addSnapshots(c, "b'")
	}
}

func TestRecoveredDataOfAnUndeployedServiceAreBackedUp(t *testing.T) {
	t.Parallel()
	old, now := withRemote(t, "state {}"), siteOf(t, "m1")
	addSnapshots(old, "a")
	old.Run(modeltest.Service("web", ""))
	commitRecovery(t, now, recoveryOf(t, old, now))
	if got := snapshots.BackedUp(now.S, "far"); len(got) != 1 {
		t.Errorf("backed up: %v", got)
	}
}
