package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the snapshots that were cut together.

// MissingFromCut returns the stores that were to be cut with a snapshot, and have none of that moment.
func MissingFromCut(s *state.State, snap state.Snapshot) []string {
	return slices.DeleteFunc(slices.Clone(snap.Cut.Stores), func(service string) bool {
		for _, x := range s.Snapshots.Refs(snap.System + "/" + service + "/") {
			if snap.Cut.Includes(*x) {
				return true
			}
		}
		return false
	})
}

// WholeCut returns, for each component, its snapshot of the newest cut that has them all. such restricts the snapshots.
func WholeCut(s *state.State, components []string, such func(state.Snapshot) bool) ([]state.Snapshot, bool) {
	var cuts []state.Cut
	stores := make([][]state.Snapshot, len(components))
	for i, component := range components {
		for _, x := range s.ComponentSnapshots(component) {
			cuts = append(cuts, x.Cut)
			if such(x) {
				stores[i] = append(stores[i], x)
			}
		}
	}
	slices.SortFunc(cuts, func(a, b state.Cut) int { return b.At.Compare(a.At) })
	for _, cut := range cuts {
		var whole []state.Snapshot
		for _, snaps := range stores {
			if i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return spans(x, cut) }); i >= 0 {
				whole = append(whole, snaps[i])
			}
		}
		if len(whole) == len(components) {
			return whole, true
		}
	}
	return nil, false
}

// spans reports whether a store had the data of a snapshot at the moment of a cut, whether it took part or not.
func spans(x state.Snapshot, cut state.Cut) bool {
	return !cut.At.IsZero() && state.Cut{At: cut.At, Stores: []string{x.Service}}.Includes(x)
}

// withoutPartners takes from the keys of a system's surplus the snapshots that complete the newest cut of some store. Older cuts are
// whole as long as each store's own retention allows. A position costs nothing while its chain stays.
func withoutPartners(s *state.State, system string, surplus []string) []string {
	newest := map[string]state.Cut{} // by service
	var kept []state.Cut
	keptChains := map[string]bool{}
	for key, snap := range s.Snapshots.Refs(system + "/") {
		if onlyAddsWAL := snap.Kind() == state.SnapshotRoutine && snap.Cut.At.IsZero(); snap.Kind().RestoredByDefault() && !onlyAddsWAL {
			newest[snap.Service] = snap.Cut
		}
		if !slices.Contains(surplus, key) {
			kept = append(kept, snap.Cut)
			keptChains[snap.Archive.Chain] = true
		}
	}
	return slices.DeleteFunc(surplus, func(key string) bool {
		snap := s.Snapshots.At(key)
		includes := func(cut state.Cut) bool { return cut.Includes(snap) }
		if snap.IsChain() && keptChains[snap.Archive.Chain] {
			return includes(newest[snap.Service]) || slices.ContainsFunc(kept, includes)
		}
		return slices.ContainsFunc(SortedValues(newest), includes)
	})
}

// Going says how far the stores of an application may go back to agree.
type Going int

const (
	// AsAsked is for a person's restore of a whole system, which goes as far as it must.
	AsAsked Going = iota
	// AfterLoss keeps to each store's state.StatePolicy.Tolerance, and an archive to its end.
	AfterLoss
)

// InStepAmong returns, by component, the snapshots with which a system's stores come back from those of a backup, whose State is s.
func InStepAmong(s *state.State, snaps []state.Snapshot, system string, going Going) map[string]state.Snapshot {
	var stores []state.Candidates
	for component := range s.Custody.Refs(system + "/") {
		usable := UsableSnapshots(snaps, component)
		if len(usable) == 0 {
			continue
		}
		best := usable[len(usable)-1]
		switch {
		case best.Bad():
		case going == AsAsked:
			stores = append(stores, state.CandidatesOf(best, usable, 0))
		case !best.IsChain():
			stores = append(stores, state.CandidatesOf(best, usable, s.PolicyOf(component).Tolerance()))
		}
	}
	chosen := map[string]state.Snapshot{}
	for _, snap := range state.OfOneMoment(stores) {
		chosen[snap.CustodyKey()] = snap
	}
	return chosen
}

// CutsForBackup returns the keys of the snapshots that a backup holds so that each application comes back from one moment.
func CutsForBackup(s *state.State, remote string) map[string]bool {
	bySystem := map[string][]state.Snapshot{}
	for _, component := range BackedUp(s, remote) {
		system, _, _ := state.SplitCustodyKey(component)
		bySystem[system] = append(bySystem[system], s.ComponentSnapshots(component)...)
	}
	keys := map[string]bool{}
	for system, snaps := range bySystem {
		for _, going := range []Going{AsAsked, AfterLoss} {
			for _, snap := range InStepAmong(s, snaps, system, going) {
				keys[snap.Key()] = true
			}
		}
	}
	return keys
}

// OutOfStep returns the other stores of a snapshot's application that have one of another moment in a result of InStepAmong.
func OutOfStep(s *state.State, chosen map[string]state.Snapshot, snap state.Snapshot) (services []string) {
	for _, mate := range StoresOf(s, snap.System, snap.Service) {
		other, comes := chosen[mate.CustodyKey()]
		agrees := spans(other, snap.Cut) || spans(snap, other.Cut)
		if comes && !agrees && mate.Service != snap.Service {
			services = append(services, mate.Service)
		}
	}
	return services
}
