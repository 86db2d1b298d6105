package state

import (
	"slices"
	"time"
)

// DependsOn reports whether a component cannot go on as it is without a node: that has custody, or the last copy of the snapshot
// that has.
func (s *State) DependsOn(component, node string) bool {
	held := s.Custody.At(component)
	if held.Node != "" || held.Snapshot == "" {
		return held.Node == node || held.From == node
	}
	isElsewhere := func(x Copy) bool {
		return x.Kind == CopySnapshot && x.Node != node && x.Snapshot.ID == held.Snapshot && x.Snapshot.Kind().CanBeNewest()
	}
	if slices.ContainsFunc(s.Copies(component), isElsewhere) {
		return false
	}
	if held.From == node || s.Version < CopiesVersion {
		return held.From == node
	}
	return held.LostWith == "" && !s.hasFilesBesides(component, node)
}

// hasFilesBesides reports whether another member could start a component that is in transit, without its snapshot.
func (s *State) hasFilesBesides(component, node string) bool {
	held := s.Custody.At(component)
	nodes := []string{held.From}
	if held.MayReturnTo(held.Attempt.From) {
		nodes = append(nodes, held.Attempt.From)
	}
	system, service, _ := SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if r.Snapshot == held.Snapshot && r.Phase != Lost {
			nodes = append(nodes, r.Node)
		}
	}
	return slices.ContainsFunc(nodes, func(id string) bool { return id != node && s.Nodes.Has(id) })
}

// inherit passes each state that depended on a removed node to its best copy. was is that node's last record.
func (t *tx) inherit(was Node, at time.Time) {
	t.dropMirrorsOf(was.ID)
	asked := t.s
	if t.s.Version >= ApplicationVersion { // all stores choose their moment before any has left
		asked = new(*t.s)
	}
	for key, held := range t.s.Custody.All() {
		if held.Carrier != "" || !t.s.DependsOn(key, was.ID) {
			continue
		}
		best, _ := asked.Successor(key, was.ID)
		switch {
		case best.IsReplica():
			t.handOver(key, best.Node)
		case best.IsStored() && !best.NeedsRestore(key):
			t.continueFrom(best, was.ID, at)
			if was.Saved[key] != best.Snapshot.Key() {
				t.noteLoss(key, was.ID, *best.Snapshot, at)
			}
		case t.s.Version < CopiesVersion, !best.NeedsRestore(key) && t.s.IsRebuiltFromDumps(key):
			dropCustody(t.s, key)
		default:
			putCustody(t.s, key, Custody{LostWith: was.ID, Epoch: t.index, Timeline: held.NextTimeline()})
		}
	}
}

func (t *tx) continueFrom(best Copy, node string, at time.Time) {
	held := t.s.Custody.At(best.Component)
	snap := t.fetchable(*best.Snapshot)
	switch {
	case best.Wanted:
		setCustody(t.s, best.Component, Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: held.Next}, at)
	case t.s.Version < FallBackVersion:
		putCustody(t.s, best.Component, Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: snap.Timeline})
	default:
		a := firstAttempt(held, node, snap, at)
		a.Manual = true
		t.attempt(a, snap, at)
	}
}

// fetchable has a remote hold the data of a snapshot from now on, if only its backup has them within reach.
func (t *tx) fetchable(snap Snapshot) Snapshot {
	if t.s.Version < CopiesVersion {
		return snap
	}
	snap = t.s.WithBackup(snap)
	for _, same := range t.s.ComponentSnapshots(snap.CustodyKey()) {
		if same.sameContent(snap) && same.Remote == "" && snap.Remote != "" {
			same.Remote = snap.Remote
			t.s.Snapshots = t.s.Snapshots.Set(same.Key(), same)
		}
	}
	return snap
}

// IsRebuiltFromDumps reports whether a server without a copy is made anew, because a database in it has a snapshot of its own.
func (s *State) IsRebuiltFromDumps(component string) bool {
	return slices.ContainsFunc(s.Carried(component), s.hasOwnCopy)
}

func (s *State) hasOwnCopy(database string) bool {
	_, has := s.Successor(database, s.Custody.At(database).Node)
	return has
}
