package drill

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDrillLoadsWhatARestoreWould(t *testing.T) {
	t.Parallel()
	bad := state.Verification{Verdict: state.VerdictBad}
	for name, test := range map[string]struct {
		newest state.Snapshot
		want   string
		fails  bool
	}{
		"one moment":          {newest: state.Snapshot{Of: 1}, want: "together"},
		"across a deployment": {newest: state.Snapshot{Of: 2}, want: "together"},
		"an import":           {newest: state.Snapshot{}, want: "together"},
		"a bad snapshot":      {newest: state.Snapshot{Of: 1, Verification: bad}, want: "together", fails: true},
		"after a restore":     {newest: state.Snapshot{Of: 1, Cut: state.Cut{Restored: true}}, want: "newest"},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state {}") + modeltest.Service("files", "state {}"))
		together := state.Snapshot{ID: "together", At: modeltest.Epoch.Add(time.Hour)}
		together.Cut = state.Cut{At: together.At, Stores: []string{"db", "files"}}
		rows, files := c.AddSnapshot("db", together), c.AddSnapshot("files", together)
		newest := test.newest
		newest.System, newest.Service, newest.Container, newest.Generation, newest.ID, newest.At = rows.System, rows.Service, rows.Container, 2, "newest", rows.At.Add(time.Hour)

		from := snapshots.RestoreSource{State: c.S, System: "default", Snapshots: []state.Snapshot{newest, rows, files}}
		drilled, restored := snapshotsToRestore(c.S, from)[rows.CustodyKey()], from.SnapshotsFor(c.S, "default")[rows.CustodyKey()]
		if drilled.ID != test.want || restored.ID != test.want {
			t.Errorf("%s: the drill loads %q and a restore %q, want %q", name, drilled.ID, restored.ID, test.want)
		}
		if why := badNewestSnapshot(from.Snapshots[:2], drilled); (why != "") != test.fails {
			t.Errorf("%s: the drill's failure is %q", name, why)
		}
		from.Snapshots = slices.Delete(from.Snapshots, 1, 2)
		if only := snapshotsToRestore(c.S, from)[rows.CustodyKey()]; only.ID != "newest" {
			t.Errorf("%s: as the only snapshot, the drill loads %q", name, only.ID)
		}
	}
}
