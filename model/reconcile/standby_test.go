package reconcile_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestReplicaMayBeNewest(t *testing.T) {
	chain := state.Snapshot{System: "s", Service: "postgres", Container: "postgresql", Generation: 1, Of: 1, Remote: "far"}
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

func TestReplicaIsNewestIfThePrimaryDiesDuringARestore(t *testing.T) {
	chain := state.Snapshot{ID: "wanted", System: "shop", Service: "pg", Of: 1, Generation: 1, Remote: "far", Archive: state.Archive{Chain: "a", Lineage: "l"}}
	s, server := &state.State{}, chain.CustodyKey()
	s.Snapshots, s.Custody = s.Snapshots.Set(chain.Key(), chain), s.Custody.Set(server, state.Custody{Snapshot: chain.ID, Timeline: "restored"})
	if !reconcile.ReplicaMayBeNewest(s, server, "l") {
		t.Error("the replica is given up without a final snapshot")
	}
	final := state.Snapshot{ID: "final", System: "shop", Service: "pg", Of: 1, Generation: 2, Holders: []string{"n1"}}
	s.Snapshots = s.Snapshots.Set(final.Key(), final)
	for _, down := range []bool{false, true} {
		if s.Nodes = s.Nodes.Set("n1", state.Node{ID: "n1", Down: down}); reconcile.ReplicaMayBeNewest(s, server, "l") != down {
			t.Errorf("the holder of the final snapshot is down: %v; the replica is kept: %v", down, !down)
		}
	}
}
