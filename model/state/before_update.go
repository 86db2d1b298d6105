package state

import (
	"cmp"
	"maps"
	"slices"
)

// This file records which snapshot has a component's data as an update found them. Apply uses it, so it is part of the log format.

// SavedData is the record of one volume or database that a generation endangers.
type SavedData struct {
	// Snapshot is the number of the snapshot with the data from before the generation's programs could write; 0 = there is none.
	Snapshot uint64 `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// Required says that the update fails without that snapshot, because a new image or package can change the data.
	Required bool `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// ID is that of the snapshot. Numbers begin anew once all snapshots of a component are deleted.
	ID string `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// IsBeforeCommand says that the snapshot is from before a one-off command in the new image, so that no later one takes its place.
	IsBeforeCommand bool `cbor:"4,keyasint,omitempty" json:",omitempty"`
}

// SavedSnapshot returns the snapshot that a generation has recorded for a component, if it is still kept.
func (s *State) SavedSnapshot(component string, saved SavedData) (Snapshot, bool) {
	system, service, container := SplitCustodyKey(component)
	snap, kept := s.Snapshots.Get(SnapshotKey(system, service, container, saved.Snapshot))
	return snap, kept && snap.ID == saved.ID
}

// UpdateUnderWay returns the generation that began a system's newest deployment, unless that has succeeded. Its record of endangered data also
// holds for the generations that adapt it to a change of nodes.
func (s *State) UpdateUnderWay(system string) (first Generation) {
	sys := s.Systems.At(system)
	for g, kept := s.Generation(system, sys.Generation); kept && g.Intent == sys.Intent && sys.Settled != sys.Intent; g, kept = s.Generation(system, g.Base) {
		first = g
	}
	return first
}

// RequiresSnapshot reports whether an update must wait for a snapshot of a volume or database: a new image can change the data, the model demands
// one, or the data is about to be replaced, migrated or moved.
func RequiresSnapshot(s *State, store InstanceSpec) bool {
	return s.Version < sixthRelease || s.Policies.At(store.System+"/"+store.Service).AtUpgrade || s.UpdateUnderWay(store.System).Saved[store.CustodyKey()].Required ||
		s.Custody.At(store.CustodyKey()).LeavesTimeline() || MustMove(s, store)
}

func savedOf(p Pending) map[string]SavedData {
	all := map[string]SavedData{}
	for _, part := range p.Parts {
		maps.Copy(all, part.Saved)
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

func setSaved(s *State, g Generation, component string, saved SavedData) {
	all := map[string]SavedData{}
	maps.Copy(all, g.Saved) // older States share the map
	all[component], g.Saved = saved, all
	s.Gens = s.Gens.Set(SystemKey(g.System, g.Number), g)
}

// recordSaved enters a snapshot into the generations after of, up to last, that endanger its data.
func recordSaved(s *State, snap Snapshot, of, last uint64) {
	for number := min(last, s.Systems.At(snap.System).Generation); number > of; number-- {
		g, _ := s.Generation(snap.System, number)
		if saved, isEndangered := g.Saved[snap.CustodyKey()]; isEndangered && !saved.IsBeforeCommand {
			saved.Snapshot, saved.ID = snap.Generation, snap.ID
			setSaved(s, g, snap.CustodyKey(), saved)
		}
	}
}

// mayHaveWritesOf reports whether another service that a generation has added could have written to a component. That happens before the
// component's snapshot only in a deployment that is open from its beginning, after the first attempts at the snapshot have failed.
func mayHaveWritesOf(s *State, component string, generation uint64) bool {
	system, _, _ := SplitCustodyKey(component)
	isInUse, hasStarted := false, false
	for r := range s.SystemRefs(system) {
		isOwn := r.CustodyKey() == component
		isInUse = isInUse || isOwn && r.Phase == Active
		hasStarted = hasStarted || !isOwn && r.First >= generation && r.Claim != 0 && !r.Obsolete && r.isProgram()
	}
	return isInUse && hasStarted
}

func (r InstanceSpec) isProgram() bool { return r.Spec.Launch.Image || len(r.Spec.Command) > 0 }

// recordDeleted notes that undeployed data is deleted, with its last snapshot. Otherwise a rollback with data would take the empty data of the
// next deployment for that of the earlier ones.
func recordDeleted(s *State, component string) {
	forgetSavedBeforeCommands(s, component)
	system, _, _ := SplitCustodyKey(component)
	g, kept := s.Generation(system, dataOf(s, system))
	held, exists := s.Custody.Get(component)
	if _, isRecorded := g.Saved[component]; kept && exists && !isRecorded && s.Version >= eighthRelease {
		last, _ := s.SnapshotByID(component, cmp.Or(held.Snapshot, held.Final))
		setSaved(s, g, component, SavedData{Snapshot: last.Generation, ID: last.ID})
	}
}

// MayEndUnsaved reports whether an instance that was stopped for its final snapshot may be removed although that snapshot was not taken.
func MayEndUnsaved(s *State, r Instance) bool {
	return r.Obsolete && !RequiresSnapshot(s, r.InstanceSpec)
}

// HasArrivedIn reports whether a component's data were created, restored or moved for the start of an instance that a generation has added.
func (s *State) HasArrivedIn(component string, generation uint64) bool {
	system, service, _ := SplitCustodyKey(component)
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r Instance) bool {
		return r.CustodyKey() == component && r.First == generation && r.Phase == Active && s.Custody.At(component).Epoch > r.Claim
	})
}

// hasDataFromBeforeUndeploy reports whether a snapshot that was taken for the newest generation has older data, although that generation is open. A
// deployment that follows an undeploy is open from its beginning.
func hasDataFromBeforeUndeploy(s *State, snap Snapshot) bool {
	in, _ := s.Intent(snap.System, s.Systems.At(snap.System).Intent)
	return s.Version >= seventhRelease && in.KeepsRunning && snap.Of > 1 && snap.Of == snap.Before && !s.HasArrivedIn(snap.CustodyKey(), snap.Before)
}
