package drill

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDrillSkipsImports(t *testing.T) {
	t.Parallel()
	snaps := []state.Snapshot{{ID: "imported"}, {ID: "bad", Of: 1, Verification: state.Verification{Verdict: state.VerdictBad}}, {ID: "good", Of: 1}, {ID: "old", Of: 1}}
	if subject, dependency := chooseSnapshot(snaps, true).ID, chooseSnapshot(snaps, false).ID; subject != "bad" || dependency != "good" {
		t.Errorf("the subject gets %s, a dependency %s", subject, dependency)
	}
}

func TestDrillTakesOneMoment(t *testing.T) {
	t.Parallel()
	cut := state.Cut{Since: time.Unix(1, 0), At: time.Unix(1, 0), Stores: []string{"db", "files"}}
	files := state.Snapshot{Service: "files", Generation: 1, Of: 1, Cut: cut}
	rows := state.Snapshot{Service: "db", Generation: 1, Of: 1, Cut: cut}
	for _, test := range []struct {
		newest   state.Snapshot
		goesBack bool
	}{
		{state.Snapshot{Generation: 2, Of: 1}, true},
		{state.Snapshot{Generation: 2, Of: 2}, false},
		{state.Snapshot{Generation: 2, Of: 1, Verification: state.Verification{Verdict: state.VerdictBad}}, false},
	} {
		chosen := state.OfOneMoment([]state.Candidates{new(drillRun).snapshotCandidates(test.newest, []state.Snapshot{test.newest, rows}), {files}})
		if areInOneSnapshotGroup(chosen) != test.goesBack {
			t.Errorf("%+v: snapshot %d", test.newest, chosen[0].Generation)
		}
	}
}
