package snapshots

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the snapshots that were taken at the same moment, as a snapshot group (cut).

// MembersOfCut returns the other services that have a snapshot in a snapshot's group, and those that should have one but do not.
func MembersOfCut(s *state.State, snap state.Snapshot) (present, missing []string) {
	if snap.Cut.Size() == 0 {
		return nil, nil
	}
	members := map[string]bool{}
	search := func(prefix string) {
		for _, x := range s.Snapshots.Refs(prefix) {
			if !members[x.Service] && snap.Cut.Includes(*x) {
				members[x.Service] = true
			}
		}
	}
	for _, service := range snap.Cut.Stores {
		search(snap.System + "/" + service + "/")
	}
	if snap.Cut.Unlisted > 0 {
		search(snap.System + "/")
	}
	expected := slices.Clone(snap.Cut.Stores)
	if len(members) < snap.Cut.Unlisted { // the group does not name its members, so the application's present data stands in for them
		for _, r := range query.StoresOf(s, snap.System, snap.Service) {
			expected = append(expected, r.Service)
		}
	}
	missing = slices.DeleteFunc(expected, func(service string) bool { return members[service] })
	delete(members, snap.Service)
	return state.SortedKeys(members), missing
}

// WholeCut returns one snapshot per component from the newest snapshot group that has all the components. It considers only snapshots that match
// such.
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
			if i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return showsDataAtSnapshotGroupTime(x, cut) }); i >= 0 {
				whole = append(whole, snaps[i])
			}
		}
		if len(whole) == len(components) {
			return whole, true
		}
	}
	return nil, false
}

// showsDataAtSnapshotGroupTime reports whether the snapshot x has the data as of a snapshot group's moment, even if x is not in that group.
func showsDataAtSnapshotGroupTime(x state.Snapshot, cut state.Cut) bool {
	return !cut.At.IsZero() && state.Cut{At: cut.At, Stores: []string{x.Service}}.Includes(x)
}

// keepNewestSnapshotGroups removes from surplus, the keys of expired snapshots, those in the newest snapshot group of any volume or database. Older
// groups stay complete only as long as each member's own retention allows. A position in a WAL chain is also spared while that chain stays, because
// it takes no space.
func keepNewestSnapshotGroups(s *state.State, system string, surplus []string) []string {
	newest := map[string]state.Cut{}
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
		return slices.ContainsFunc(query.SortedValues(newest), includes)
	})
}

// Going says how much newer data a restore may give up, so that all volumes and databases of an application are from the same moment.
type Going int

const (
	// AsAsked is for a user's restore of a whole system, which goes back as far as consistency requires.
	AsAsked Going = iota
	// AfterLoss is for a recovery: data goes back no further than its state.StatePolicy.Tolerance, and a WAL chain is restored to its end.
	AfterLoss
)

// InStepAmong selects from snaps one per component of a system, as far as possible of the same moment. s is the State that snaps belong to.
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
	for _, snap := range s.OfOneMoment(stores) {
		chosen[snap.CustodyKey()] = snap
	}
	return chosen
}

// RestoreSource is a system in a backup, or in the cluster, from which a whole system can be restored.
type RestoreSource struct {
	State     *state.State
	System    string
	Snapshots []state.Snapshot
}

// SnapshotsFor returns the snapshots that a restore of a whole system in s takes from the source, by the source's components. Restores and restore
// drills both choose with it. Data that the system has no place for is left out, and so does not decide the moment.
func (from RestoreSource) SnapshotsFor(s *state.State, system string) map[string]state.Snapshot {
	wanted := map[string]bool{}
	for r := range s.SystemRefs(system) {
		if r.HasSnapshots() && !r.Obsolete {
			for _, component := range Counterpart(from.State, from.System, r.InstanceSpec).Names {
				wanted[component] = true
			}
		}
	}
	snaps := slices.DeleteFunc(slices.Clone(from.Snapshots), func(x state.Snapshot) bool { return !wanted[x.CustodyKey()] })
	return InStepAmong(from.State, snaps, from.System, AsAsked)
}

// CutsForBackup returns the keys of the snapshots that a backup needs, so that each application can be restored to one consistent moment.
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

// OutOfStep returns the other services of snap's application whose snapshot in chosen, a result of InStepAmong, is from a different moment.
func OutOfStep(s *state.State, chosen map[string]state.Snapshot, snap state.Snapshot) (services []string) {
	for _, mate := range query.StoresOf(s, snap.System, snap.Service) {
		other, comes := chosen[mate.CustodyKey()]
		agrees := showsDataAtSnapshotGroupTime(other, snap.Cut) || showsDataAtSnapshotGroupTime(snap, other.Cut)
		if comes && !agrees && mate.Service != snap.Service {
			services = append(services, mate.Service)
		}
	}
	return services
}
