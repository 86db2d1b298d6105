package reconcile_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestMayOmit(t *testing.T) {
	t.Parallel()
	takeOver := func(manual bool) state.Custody {
		return state.Custody{Timeline: "t", Attempt: state.Attempt{Timeline: "t", Manual: manual}}
	}
	for name, c := range map[string]struct {
		custody              state.Custody
		verdict              state.SnapshotVerdict
		derived, constraints bool
	}{
		"restore":              {state.Custody{Node: "here"}, "", true, false},
		"restore of a bad one": {state.Custody{Node: "here"}, state.VerdictBad, true, true},
		"move":                 {state.Custody{From: "up"}, state.VerdictBad, false, false},
		"its source died":      {state.Custody{From: "down"}, "", true, false},
		"automatic take-over":  {takeOver(false), state.VerdictBad, true, false},
		"manual take-over":     {takeOver(true), state.VerdictBad, true, true},
	} {
		var s state.State
		s.Nodes = s.Nodes.Set("up", state.Node{}).Set("down", state.Node{Down: true})
		s.Custody = s.Custody.Set("s/db/c", c.custody)
		snap := state.Snapshot{System: "s", Service: "db", Container: "c", Verification: state.Verification{Verdict: c.verdict}}
		if derived, constraints := reconcile.MayOmit(&s, "here", snap); derived != c.derived || constraints != c.constraints {
			t.Errorf("%s: %v, %v", name, derived, constraints)
		}
	}
}

func TestNewestToRestoreSkipsBystanders(t *testing.T) {
	t.Parallel()
	var s state.State
	for i, bystander := range []bool{false, false, true} {
		snap := state.Snapshot{System: "s", Service: "db", Container: "c", Generation: uint64(i + 1), Of: 1, Incidental: true, Bystander: bystander}
		s.Snapshots = s.Snapshots.Set(snap.Key(), snap)
	}
	if snap, _ := reconcile.NewestToRestore(&s, "s/db/c"); snap.Generation != 2 {
		t.Errorf("snapshot %d", snap.Generation)
	}
}
