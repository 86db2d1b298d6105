package plan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const dbData = "default/db/process"

func undeployDB(c *modeltest.Cluster) { c.Run(modeltest.Service("web", "")) }

func snapshotUndeployedDB(c *modeltest.Cluster, id string) {
	c.Must(state.TakeSnapshot{Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", Node: "id-n1", ID: id}, Epoch: c.S.Nodes.At("id-n1").Epoch})
}

func TestUndeployedDataGetsAFinalSnapshotEachTime(t *testing.T) {
	t.Parallel()
	c := withRemote(t, "state {}")
	want := func(when string, unsaved int) {
		t.Helper()
		if got, all := snapshots.AwaitFinalSnapshot(c.S, "far"), snapshots.BackedUp(c.S, "far"); len(got) != unsaved || fmt.Sprint(all) != "["+dbData+"]" {
			t.Errorf("%s: %v await a snapshot, and %v are backed up", when, got, all)
		}
	}
	for range 2 {
		addSnapshots(c, "a")
		want("while it runs", 0)
		undeployDB(c)
		want("once it is undeployed", 1)
		c.Unchanged(modeltest.Service("web", ""))
		snapshotUndeployedDB(c, "a")
		want("after its snapshot", 0)
		c.Run(modeltest.Service("db", "state {}"))
	}
}

func TestBackupGaps(t *testing.T) {
	t.Parallel()
	down := func(c *modeltest.Cluster) { c.Down("n1") }
	saved := func(c *modeltest.Cluster) { snapshotUndeployedDB(c, "final") }
	type steps []func(*modeltest.Cluster)
	for name, tc := range map[string]struct {
		block string
		steps steps
		after time.Duration
		gaps  int
	}{
		"running":                      {"state {}", nil, backupDay + time.Hour, 0},
		"its snapshot is overdue":      {"state {}", nil, backupDay + 4*time.Hour, 1},
		"a short schedule is overdue":  {`state { every = "1m" }`, nil, 15 * time.Minute, 1},
		"its node is down":             {"state {}", steps{down}, 0, 1},
		"excluded, on a dead node":     {"state { offsite = false }", steps{down}, 9 * backupDay, 0},
		"undeployed, on a dead node":   {"state {}", steps{undeployDB, down}, 0, 1},
		"undeployed and excluded":      {"state { offsite = false }", steps{undeployDB, down}, 0, 0},
		"saved before its node's loss": {"state {}", steps{undeployDB, saved, down}, 9 * backupDay, 0},
	} {
		c := withRemote(t, tc.block)
		c.AddSnapshot("db", state.Snapshot{ID: "a", At: modeltest.Epoch})
		for _, step := range tc.steps {
			step(c)
		}
		if got := snapshots.BackupGaps(c.S, "far", modeltest.Epoch.Add(tc.after)); len(got) != tc.gaps {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestBackupWaitsForTheFirstSnapshotOrFails(t *testing.T) {
	t.Parallel()
	c := withRemote(t, `state { every = "1m" }`)
	want := func(when string, after time.Duration, waits bool, gaps int) {
		t.Helper()
		for key, r := range c.S.Instances.All() {
			r.At = modeltest.Epoch
			c.S.Instances = c.S.Instances.Set(key, r)
		}
		now := modeltest.Epoch.Add(after)
		wait, _ := snapshots.TaskWait(c.S, c.S.Remotes.At("far"), state.TaskBackup, now)
		if got := snapshots.BackupGaps(c.S, "far", now); wait > 0 != waits || len(got) != gaps {
			t.Errorf("%s: the backup waits %v, and would lack %v", when, wait, got)
		}
	}
	want("before the first snapshot", time.Second, true, 1)
	want("when the first snapshot does not come", time.Hour, false, 1)
	c.AddSnapshot("db", state.Snapshot{ID: "a", At: modeltest.Epoch})
	want("after the first snapshot", time.Second, false, 0)
	c.Run(modeltest.Service("db", `state { every = "1m" }`) + modeltest.Service("files", "state {}"))
	want("with a new service", time.Second, true, 1)
	want("when the other data cannot wait any longer", 2*time.Minute, false, 1)
}

func TestDataThatAnEarlierReleaseUndeployed(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		block      string
		forgotten  bool
		owed, gaps int
	}{{"state {}", false, 1, 0}, {"state { offsite = false }", false, 0, 0}, {"state {}", true, 0, 1}} {
		c := withRemote(t, tc.block)
		c.S.Version = 24
		undeployDB(c)
		if tc.forgotten {
			c.S.Intents = c.S.Intents.Delete(state.SystemKey("default", 1))
		}
		if owed, gaps := plan.DecideFormerData(config.ParseKnown, c.S, "far"); len(owed) != tc.owed || len(gaps) != tc.gaps || len(snapshots.BackedUp(c.S, "far")) > 0 {
			t.Errorf("%+v: %v are owed, with the gaps %v", tc, owed, gaps)
		}
	}
}
