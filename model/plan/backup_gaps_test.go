package plan_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPassedOver(t *testing.T) {
	t.Parallel()
	best := state.Snapshot{System: "s", Service: "db", Container: "t", Generation: 1, Of: 1}
	newer, bad, imported := best, best, best
	newer.Generation = 2
	bad.Generation, bad.Verification.Verdict = 3, state.VerdictBad
	imported.Generation, imported.Of = 4, 0
	type snapshots = []state.Snapshot
	for _, tc := range []struct {
		listed, held snapshots
		want         string
	}{
		{snapshots{best, imported}, snapshots{best}, "^$"},
		{snapshots{best, newer}, snapshots{best}, "^this older snapshot is restored because the backup lacks the newer snapshot 2"},
		{snapshots{best, bad}, snapshots{best}, "^this older snapshot is restored because the backup lacks the newer snapshot 3"},
		{snapshots{best, bad}, snapshots{bad, best}, "^[^;]*snapshot 3 failed[^;]*$"},
		{snapshots{best, newer, bad}, snapshots{bad, best}, "^[^;]*snapshot 3 failed.*;.* snapshot 2"},
	} {
		old := &state.State{}
		for _, x := range tc.listed {
			old.Snapshots = old.Snapshots.Set(x.Key(), x)
		}
		if got := strings.Join(plan.PassedOver(old, tc.held, best), ";"); !regexp.MustCompile(tc.want).MatchString(got) {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
