package snapshots_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestUsesOfEachKind asks the decisions, not the table, about a component with ten snapshots of one kind.
func TestUsesOfEachKind(t *testing.T) {
	for kind, k := range map[state.SnapshotKind]struct {
		fields state.Snapshot
		want   string
	}{
		state.SnapshotRegular:    {state.Snapshot{Of: 1}, "default expires newest offsite take-over"},
		state.SnapshotIncidental: {state.Snapshot{Of: 1, Incidental: true}, "default expires newest offsite take-over"},
		state.SnapshotBystander:  {state.Snapshot{Of: 1, Incidental: true, Bystander: true}, "expires newest offsite take-over"},
		state.SnapshotRoutine:    {state.Snapshot{Of: 1, Archive: state.Archive{Chain: "a", Routine: true}}, "default expires newest offsite take-over"},
		state.SnapshotImported:   {state.Snapshot{}, "default expires newest offsite"},
		state.SnapshotSalvaged:   {state.Snapshot{Of: 1, Incidental: true, Stray: true}, ""},
		state.SnapshotDerived:    {state.Snapshot{Stray: true, Archive: state.Archive{Target: atMinute(1)}}, "expires"},
	} {
		s, x := &state.State{}, k.fields
		x.System, x.Service, x.Container = state.SplitCustodyKey(archived)
		for x.Generation = 1; x.Generation <= 10; x.Generation++ {
			x.ID = fmt.Sprint(x.Generation)
			s.Snapshots = s.Snapshots.Set(x.Key(), x)
		}
		uses := map[string]bool{
			"offsite": len(snapshots.BackupSnapshots(s.ComponentSnapshots(archived))) > 0,
			"expires": len(snapshots.Surplus(s, x.System, func(string) state.StatePolicy { return state.StatePolicy{Keep: 2} })) > 0,
		}
		_, uses["newest"] = s.NewestSnapshot(archived, nil)
		_, uses["default"] = reconcile.NewestToRestore(s, archived)
		_, uses["take-over"] = s.NewestOwn(archived, func(state.Snapshot) bool { return true })
		got := strings.Join(slices.DeleteFunc(state.SortedKeys(uses), func(use string) bool { return !uses[use] }), " ")
		if x.Kind() != kind || got != k.want {
			t.Errorf("%s: is %s, with uses %q, want %q", kind, x.Kind(), got, k.want)
		}
	}
}

func TestDerivedSnapshotOutlastsItsRestore(t *testing.T) {
	s := chained("a a")
	snaps := s.ComponentSnapshots(archived)
	derived, safety := snaps[0], snaps[1]
	derived.Stray, derived.Archive, safety.At = true, state.Archive{Target: atMinute(1)}, atMinute(2)
	s.Snapshots = s.Snapshots.Set(derived.Key(), derived).Set(safety.Key(), safety)
	for held, stays := range map[state.Custody]bool{{}: false, {Pinned: derived.ID}: true, {Wanted: derived.ID}: true, {Snapshot: derived.ID}: true} {
		s.Custody = s.Custody.Set(archived, held)
		if drop := snapshots.Surplus(s, "default", func(string) state.StatePolicy { return state.StatePolicy{} }); slices.Contains(drop, derived.Key()) == stays {
			t.Errorf("%+v: %v are dropped", held, drop)
		}
	}
}

func TestStrayIsNotDroppedDuringItsRestore(t *testing.T) {
	stray := state.Snapshot{ID: "salvaged", Generation: 1, Stray: true}
	stray.System, stray.Service, stray.Container = state.SplitCustodyKey(archived)
	for held, restoring := range map[state.Custody]bool{{}: false, {Pinned: stray.ID}: true, {Wanted: stray.ID}: true, {Snapshot: stray.ID}: true} {
		s := &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}
		s.Snapshots, s.Custody = s.Snapshots.Set(stray.Key(), stray), s.Custody.Set(archived, held)
		after, results := state.Apply(s, 1, []state.Command{state.DropSnapshots{Keys: []string{stray.Key()}}})
		if kept := after.Snapshots.Has(stray.Key()); kept != restoring || results[0].Err() != nil {
			t.Errorf("%+v: kept: %v (%v)", held, kept, results[0].Err())
		}
	}
}
