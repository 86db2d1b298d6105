package drill

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDrillSkipsImports(t *testing.T) {
	t.Parallel()
	snaps := []state.Snapshot{{ID: "imported"}, {ID: "bad", Of: 1, Verification: state.Verification{Verdict: state.VerdictBad}}, {ID: "good", Of: 1}, {ID: "old", Of: 1}}
	if subject, dependency := snapshotFor(snaps, true).ID, snapshotFor(snaps, false).ID; subject != "bad" || dependency != "good" {
		t.Errorf("the subject gets %s, a dependency %s", subject, dependency)
	}
}
