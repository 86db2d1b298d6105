package timelines

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ChooseReturns returns the restores of a rollback with data to an earlier deployment (intent). See RollbackSnapshots.
func ChooseReturns(s *state.State, system string, target state.Intent) (returns []state.Return, lack []string) {
	snaps, lack := RollbackSnapshots(s, system, target)
	for _, snap := range snaps {
		returns = append(returns, ReturnTo(s, snap))
	}
	return returns, lack
}

// RollbackSnapshots returns the snapshots that a rollback with data restores: for each volume and database of the target, that of the first later
// generation which has endangered it. lack names the data without that snapshot. Another one cannot stand in: an older one would also discard what
// was written before the update, and a newer one has the damage.
func RollbackSnapshots(s *state.State, system string, target state.Intent) (snaps []state.Snapshot, lack []string) {
	keys, _ := s.Manifest(system, target.Last)
	first, upgraded := firstSavedAfter(s, system, target.Last), serversWithChangedMajorVersion(s, keys)
	for _, k := range keys {
		r := s.Specs.At(k)
		saved, isEndangered := first[r.CustodyKey()]
		isInServerSnapshot := upgraded[r.Carrier] && query.SameJSON(r.Spec.Schema, query.NewestInstance(s, r.CustodyKey()).Spec.Schema)
		keepsOtherDatabases := query.HostsDatabases(r) && !upgraded[r.CustodyKey()]     // restoring a server would roll back all of them
		isGone := !s.Custody.Has(r.CustodyKey()) && r.Halted == "" && r.OnDemand == nil // otherwise it may never have run
		if !r.HasSnapshots() || isInServerSnapshot || keepsOtherDatabases || !isEndangered && !isGone {
			continue
		}
		if snap, kept := s.SavedSnapshot(r.CustodyKey(), saved); kept {
			snaps = append(snaps, snap)
		} else {
			lack = append(lack, r.Service)
		}
	}
	slices.Sort(lack)
	return snaps, slices.Compact(lack)
}

// SnapshotsBeforeCommands returns those of RollbackSnapshots that are older than their update, because a one-off command ran in its image first.
func SnapshotsBeforeCommands(s *state.State, system string, target state.Intent) []state.Snapshot {
	snaps, _ := RollbackSnapshots(s, system, target)
	first := firstSavedAfter(s, system, target.Last)
	return slices.DeleteFunc(snaps, func(snap state.Snapshot) bool { return !first[snap.CustodyKey()].IsBeforeCommand })
}

// firstSavedAfter returns, by custody key, the record of the first generation after a given one that has endangered the data. A deployment that
// ended while it was being prepared has run nothing, and does not count.
func firstSavedAfter(s *state.State, system string, generation uint64) map[string]state.SavedData {
	first, hasRun := map[string]state.SavedData{}, map[uint64]bool{}
	for n := s.Systems.At(system).Generation; n > generation; n-- {
		g, _ := s.Generation(system, n)
		if hasRun[g.Intent] = hasRun[g.Intent] || g.Opened; hasRun[g.Intent] {
			maps.Copy(first, SavedBy(s, g))
		}
	}
	return first
}
