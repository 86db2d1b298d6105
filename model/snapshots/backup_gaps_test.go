package snapshots_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPassedOver(t *testing.T) {
	t.Parallel()
	best := state.Snapshot{System: "s", Service: "db", Container: "t", Generation: 1, Of: 1}
	newer, bad, imported := best, best, best
	newer.Generation = 2
	bad.Generation, bad.Verification.Verdict = 3, state.VerdictBad
	imported.Generation, imported.Of = 4, 0
	type list = []state.Snapshot
	for _, tc := range []struct {
		listed, held list
		want         string
	}{
		{list{best, imported}, list{best}, "^$"},
		{list{best, newer}, list{best}, "^this older snapshot is restored because the backup lacks the newer snapshot 2"},
		{list{best, bad}, list{best}, "^this older snapshot is restored because the backup lacks the newer snapshot 3"},
		{list{best, bad}, list{bad, best}, "^[^;]*snapshot 3 failed[^;]*$"},
		{list{best, newer, bad}, list{bad, best}, "^[^;]*snapshot 3 failed.*;.* snapshot 2"},
	} {
		old := &state.State{}
		for _, x := range tc.listed {
			old.Snapshots = old.Snapshots.Set(x.Key(), x)
		}
		if got := strings.Join(snapshots.PassedOver(old, tc.held, best), ";"); !regexp.MustCompile(tc.want).MatchString(got) {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
