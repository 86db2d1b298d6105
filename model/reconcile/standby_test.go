package reconcile_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestReplicaMayBeNewest(t *testing.T) {
	chain := state.Snapshot{System: "s", Service: "postgres", Container: "postgresql", Generation: 1}
	chain.Archive.Lineage = "ours"
	takenOver := state.TakenOver(9, chain)
	for _, c := range []struct {
		name, lineage, archivedOn, now string
		want                           bool
	}{
		{"the primary goes on", "ours", "", "", false},
		{"a restore has saved the primary", "ours", "", "restored", false},
		{"a take-over has gone back", "ours", "", takenOver, true},
		{"cloned after a take-over", "ours", takenOver, takenOver, false},
		{"no snapshot has survived", "lost", "", "", true},
	} {
		s := &state.State{}
		chain.Timeline = c.archivedOn
		s.Snapshots, s.Custody = s.Snapshots.Set(chain.Key(), chain), s.Custody.Set(chain.CustodyKey(), state.Custody{Timeline: c.now})
		if got := reconcile.ReplicaMayBeNewest(s, chain.CustodyKey(), c.lineage); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
