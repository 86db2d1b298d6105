package state

import (
	"slices"
	"time"
)

// Database rows refer to files, so an application's databases and volumes (its stores) are snapshotted at the same moment, and restored from the same
// moment. Such a snapshot group is called a cut. Apply uses all of this file, which is therefore part of the log format.

// Cut identifies a snapshot group: snapshots of an application's volumes and databases that were taken at the same moment. Since Version 18.
type Cut struct {
	// At is the group's time, and is equal in all its snapshots. Unchanged data keeps its snapshot, which then belongs to every group from Since
	// until At. Both are zero if the snapshot was never part of a group.
	Since time.Time `cbor:"1,keyasint,omitzero" json:",omitzero"`
	At    time.Time `cbor:"2,keyasint,omitzero" json:",omitzero"`
	// Stores lists, sorted, the services that were to be snapshotted together at At. It is empty if this data has since been snapshotted on its own.
	Stores []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Pause is how long the writing services were paused for the latest snapshot group.
	Pause time.Duration `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Restored is set if an earlier snapshot has the same data. That implies a restore, which abandoned the snapshots between the two.
	Restored bool `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// Unlisted replaces Stores in a large group by its length, because each member's snapshot would repeat the list. Since Version 25.
	Unlisted int `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

// IsZero reports whether c is empty, so that an empty list and a nil list have the same encoding.
func (c Cut) IsZero() bool {
	return c.Since.IsZero() && c.At.IsZero() && len(c.Stores) == 0 && c.Unlisted == 0 && c.Pause == 0 && !c.Restored
}

// Size returns how many services were to be snapshotted together at At.
func (c Cut) Size() int { return len(c.Stores) + c.Unlisted }

// Compact returns c as State records it.
func (c Cut) Compact() Cut {
	if len(c.Stores) > MaxCutStores {
		c.Stores, c.Unlisted = nil, len(c.Stores)
	}
	return c
}

// Includes reports whether x, a snapshot of the same system, belongs to this snapshot group.
func (c Cut) Includes(x Snapshot) bool {
	spans := !c.At.Before(x.Cut.Since) && !c.At.After(x.Cut.At)
	return spans && (c.Unlisted > 0 || slices.Contains(c.Stores, x.Service))
}

func sanitizeSnapshotGroup(s *State, snap Snapshot) (c Cut) {
	if s.Version < fifthRelease {
		return c
	}
	c.Pause = snap.Cut.Pause
	_, c.Restored = s.SnapshotByID(snap.CustodyKey(), snap.ID)
	stores := snap.Cut.Stores
	isValid := len(stores) <= MaxCutStores && !slices.ContainsFunc(stores, func(name string) bool { return len(name) > MaxNameLength })
	if isValid && snap.Kind().ServesTakeOver() && !snap.Cut.At.IsZero() {
		c.Since = snap.Cut.At
		c.At = snap.Cut.At
		c.Stores = stores
		if s.Version >= seventhRelease && len(stores) == 0 {
			c.Unlisted = max(snap.Cut.Unlisted, 0)
		}
	}
	return c
}

// extendToLaterSnapshotGroup returns c extended to the later snapshot group next, which found the data unchanged and reuses the snapshot.
func (c Cut) extendToLaterSnapshotGroup(next Cut) Cut {
	c.Stores, c.Unlisted = next.Stores, next.Unlisted
	if next.Pause > 0 {
		c.Pause = next.Pause
	}
	if c.Since.IsZero() {
		c.Since = next.Since
	}
	if !next.At.IsZero() {
		c.At = next.At
	}
	return c
}

// Candidates lists the snapshots from which one volume or database could be restored. The first is the best if other services are ignored.
type Candidates []Snapshot

// CandidatesOf returns first, followed by the snapshots in all that may replace it. Those are undamaged, not separated from first by a restore, and
// at most tolerance older. A tolerance of 0 allows any age.
func CandidatesOf(first Snapshot, all []Snapshot, tolerance time.Duration) Candidates {
	out := Candidates{first}
	if !first.Kind().ServesTakeOver() {
		return out
	}
	var lastRestore uint64
	for _, x := range all {
		if x.Cut.Restored && x.Kind().ServesTakeOver() {
			lastRestore = max(lastRestore, x.Generation)
		}
	}
	for _, x := range all {
		isSameHistory := x.Timeline == first.Timeline && x.Generation >= lastRestore
		isRecent := tolerance == 0 || first.At.Sub(x.At) <= tolerance
		if isSameHistory && isRecent && x.Generation != first.Generation && x.Kind().ServesTakeOver() && !x.Bad() {
			out = append(out, x)
		}
	}
	return out
}

// OfOneMoment chooses a snapshot for each volume and database of a system, so that as many as possible come from one snapshot group.
//
// Data gets no scheduled snapshots while it is undeployed or stopped, so its last group may be of any age, and must not set the other data back.
// Undeployed data gets its first candidate. Otherwise data is matched only with the data that was out of use in the same way.
func (s *State) OfOneMoment(stores []Candidates) []Snapshot {
	chosen := make([]Snapshot, len(stores))
	var newest time.Time
	for i, candidates := range stores {
		if chosen[i] = candidates[0]; chosen[i].At.After(newest) {
			newest = chosen[i].At
		}
	}
	alike := map[disuse][]int{} // indexes into stores
	for i, first := range chosen {
		if s.IsDeployed(first.CustodyKey()) {
			how := disuse{redeployed: s.redeployedAfter(first), stopped: s.isStoppedSince(first, newest)}
			alike[how] = append(alike[how], i)
		}
	}
	for _, members := range alike {
		var together []Candidates
		for _, i := range members {
			together = append(together, stores[i])
		}
		for j, snap := range matchSnapshotGroups(together) {
			chosen[members[j]] = snap
		}
	}
	return chosen
}

// matchSnapshotGroups chooses a snapshot for each store, so that as many as possible come from one snapshot group. The group contains some service's
// first candidate, so no data goes back further than the oldest first candidate. A service outside all groups gets its first candidate.
func matchSnapshotGroups(stores []Candidates) []Snapshot {
	chosen := make([]Snapshot, len(stores))
	for i, candidates := range stores {
		chosen[i] = candidates[0]
	}
	open := slices.Clone(stores)
	for {
		cut, found := largestSnapshotGroup(open)
		if !found {
			return chosen
		}
		for i, candidates := range open {
			if j := slices.IndexFunc(candidates, cut.Includes); j >= 0 {
				chosen[i] = candidates[j]
				open[i] = nil
			}
		}
	}
}

// largestSnapshotGroup returns, among the groups of the first candidates, the one that covers the most services. The newest wins a tie.
func largestSnapshotGroup(stores []Candidates) (widest Cut, found bool) {
	most := 0
	for _, own := range stores {
		if len(own) == 0 || own[0].Cut.Size() == 0 {
			continue
		}
		cut := own[0].Cut
		included := 0
		for _, candidates := range stores {
			if slices.ContainsFunc(candidates, cut.Includes) {
				included++
			}
		}
		isAsWideAndNewer := included == most && cut.At.After(widest.At)
		if included > most || isAsWideAndNewer {
			widest = cut
			most = included
		}
	}
	return widest, most > 1
}

// Tolerance returns how much older a snapshot may be, after a node failure, to match the snapshots of other services. Zero means no limit. The limit
// keeps a service with frequent snapshots from losing a day because another service has rare ones.
func (p StatePolicy) Tolerance() time.Duration {
	if p.Every == 0 {
		return 0
	}
	return 2*p.Every + time.Minute
}

// InStep replaces best, the copy from which a service would resume after losing node, with one from the same snapshot group as the system's other
// data on that node. It considers only copies that the predicate accepts. The services need not fail over at the same time.
func (s *State) InStep(best Copy, node string, such func(Copy) bool) Copy {
	if s.Version < fifthRelease || !best.IsStored() || best.Wanted || best.Snapshot.IsChain() { // a WAL archive never gives up commits to match the snapshot of a volume
		return best
	}
	own := s.Copies(best.Component).Where(such)
	stores := []Candidates{s.usableSnapshotCandidates(best, own)}
	for component := range s.Custody.Refs(best.Snapshot.System + "/") {
		if component == best.Component {
			continue
		}
		if candidates := s.failoverSnapshotCandidates(component, node, such); len(candidates) > 0 {
			stores = append(stores, candidates)
		}
	}
	choose := s.OfOneMoment
	if s.Version < seventhRelease {
		choose = matchSnapshotGroups
	}
	chosen := choose(stores)[0].Generation
	if other, found := own.Best(func(x Copy) bool { return x.Snapshot.Generation == chosen }); found && chosen != best.Snapshot.Generation {
		return other
	}
	return best
}

// failoverSnapshotCandidates returns the snapshots from which a component could resume without node, or the snapshot from which it already has resumed.
func (s *State) failoverSnapshotCandidates(component, node string, such func(Copy) bool) Candidates {
	if loss, hasLeft := s.AwaitedLoss(component, node); hasLeft {
		base, kept := s.NewestOwn(component, func(x Snapshot) bool {
			return x.ID == loss.Base && x.Timeline != s.Custody.At(component).Timeline
		})
		if !kept {
			return nil
		}
		return Candidates{base}
	}
	if s.Custody.At(component).Node != node || Heir(s, component).Node != "" {
		return nil
	}
	usable := s.Copies(component).Where(such)
	best, found := usable.Best(Copy.IsStored)
	if !found || best.Wanted || best.Snapshot.IsChain() {
		return nil
	}
	return s.usableSnapshotCandidates(best, usable)
}

func (s *State) usableSnapshotCandidates(best Copy, usable Copies) Candidates {
	isUsable := map[uint64]bool{best.Snapshot.Generation: true}
	for _, x := range usable {
		isUsable[x.Snapshot.Generation] = true
	}
	policy := s.Policies.At(best.Snapshot.System + "/" + best.Snapshot.Service)
	all := CandidatesOf(*best.Snapshot, s.ComponentSnapshots(best.Component), policy.Tolerance())
	return slices.DeleteFunc(all, func(x Snapshot) bool { return !isUsable[x.Generation] })
}
