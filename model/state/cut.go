package state

import (
	"slices"
	"time"
)

// Rows name files, so the stores of an application are saved at one moment, and come back from one. Apply reads all of this
// file, which is therefore part of the log format.

// Cut says with which snapshots of other stores a snapshot agrees. Since Version 18.
type Cut struct {
	// At names the moment, and is equal in all snapshots of it. Unchanged data keep their snapshot, which then belongs to all
	// cuts from Since until At. Both are zero if the data were only saved alone.
	Since time.Time `cbor:"1,keyasint,omitzero" json:",omitzero"`
	At    time.Time `cbor:"2,keyasint,omitzero" json:",omitzero"`
	// Stores are the services that were to be cut at At, sorted. There are none if the data have been saved alone since.
	Stores []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Pause is for how long the writers were last paused.
	Pause time.Duration `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Restored says that an earlier snapshot has the same data. So those between the two were given up.
	Restored bool `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

// IsZero lets an empty list be encoded like none.
func (c Cut) IsZero() bool {
	return c.Since.IsZero() && c.At.IsZero() && len(c.Stores) == 0 && c.Pause == 0 && !c.Restored
}

// Includes reports whether a snapshot of the same system has the data of this cut's moment.
func (c Cut) Includes(x Snapshot) bool {
	spans := !c.At.Before(x.Cut.Since) && !c.At.After(x.Cut.At)
	return spans && slices.Contains(c.Stores, x.Service)
}

// keptCut returns what the catalogue stores of the cut of a new snapshot.
func keptCut(s *State, snap Snapshot) (c Cut) {
	if s.Version < ApplicationVersion {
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
	}
	return c
}

// extendedBy returns the cut of a snapshot whose data were found unchanged by next.
func (c Cut) extendedBy(next Cut) Cut {
	c.Stores = next.Stores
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

// Candidates are the snapshots that one store may get. The first is the one that it would get alone.
type Candidates []Snapshot

// CandidatesOf returns first, and those of a store's other snapshots that may take its place. They are sound, no restore lies
// between them and first, and they are older by at most tolerance, unless that is 0.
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

// OfOneMoment chooses a snapshot for each store of one system, so that as many as possible are of one cut. That cut gave some
// store its first candidate, so none goes back further than the oldest of those. Stores outside all cuts get their first.
func OfOneMoment(stores []Candidates) []Snapshot {
	chosen := make([]Snapshot, len(stores))
	for i, candidates := range stores {
		chosen[i] = candidates[0]
	}
	open := slices.Clone(stores)
	for {
		cut, found := widestCut(open)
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

// widestCut returns the cut of a first candidate that includes the most stores, and of those the newest.
func widestCut(stores []Candidates) (widest Cut, found bool) {
	most := 0
	for _, own := range stores {
		if len(own) == 0 || len(own[0].Cut.Stores) == 0 {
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

// Tolerance returns how far a store may go back after its node's death, to agree with others; 0: any distance. An owner
// who asks for frequent snapshots must not lose a day because another store has rare ones.
func (p StatePolicy) Tolerance() time.Duration {
	if p.Every == 0 {
		return 0
	}
	return 2*p.Every + time.Minute
}

// InStep returns the copy from which a store goes on without a node, if best is its choice alone. The system's other stores
// from that node get the same moment, as far as such accepts their copies. Each may ask at its own time.
func (s *State) InStep(best Copy, node string, such func(Copy) bool) Copy {
	if s.Version < ApplicationVersion || !best.IsStored() || best.Wanted || best.Snapshot.IsChain() { // an archive gives up no commits for files
		return best
	}
	own := s.Copies(best.Component).Where(such)
	stores := []Candidates{s.candidatesAmong(best, own)}
	for component := range s.Custody.Refs(best.Snapshot.System + "/") {
		if component == best.Component {
			continue
		}
		if candidates := s.candidatesWithout(component, node, such); len(candidates) > 0 {
			stores = append(stores, candidates)
		}
	}
	chosen := OfOneMoment(stores)[0].Generation
	if other, found := own.Best(func(x Copy) bool { return x.Snapshot.Generation == chosen }); found && chosen != best.Snapshot.Generation {
		return other
	}
	return best
}

// candidatesWithout returns the snapshots from which a component could go on without a node, or the one from which it has.
func (s *State) candidatesWithout(component, node string, such func(Copy) bool) Candidates {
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
	return s.candidatesAmong(best, usable)
}

func (s *State) candidatesAmong(best Copy, usable Copies) Candidates {
	isUsable := map[uint64]bool{best.Snapshot.Generation: true}
	for _, x := range usable {
		isUsable[x.Snapshot.Generation] = true
	}
	policy := s.Policies.At(best.Snapshot.System + "/" + best.Snapshot.Service)
	all := CandidatesOf(*best.Snapshot, s.ComponentSnapshots(best.Component), policy.Tolerance())
	return slices.DeleteFunc(all, func(x Snapshot) bool { return !isUsable[x.Generation] })
}
