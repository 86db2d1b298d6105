package state

import (
	"slices"
	"time"
)

// DependsOn reports whether a component would lose its current data without node: the node owns the data, or has the last copy of the snapshot that
// is authoritative during a move.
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
	if held.From == node || s.Version < fifthRelease {
		return held.From == node
	}
	return held.LostWith == "" && !s.hasFilesOnOtherNode(component, node)
}

// hasFilesOnOtherNode reports whether a node other than the given one could start a component that is being moved, without loading its snapshot.
func (s *State) hasFilesOnOtherNode(component, node string) bool {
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

// reassignDataOfRemovedNode hands each service's data that depended on a removed node to its best remaining copy. was is that node's last record.
func (t *tx) reassignDataOfRemovedNode(was Node, at time.Time) {
	t.dropMirrorsOnlyOnNode(was.ID)
	asked := t.s
	if t.s.Version >= fifthRelease { // choose from an unchanged copy of State, so that all services pick snapshots of the same moment before any data is reassigned
		asked = new(*t.s)
	}
	for key, held := range t.s.Custody.All() {
		if held.Carrier != "" || !t.s.DependsOn(key, was.ID) {
			continue
		}
		best, _ := asked.Successor(key, was.ID)
		switch {
		case best.IsReplica():
			t.makeReplicaDataOwner(key, best.Node)
		case best.IsStored() && !best.NeedsRestore(key):
			t.resumeFromSnapshot(best, was.ID, at)
			if was.Saved[key] != best.Snapshot.Key() {
				t.recordDataLoss(key, was.ID, *best.Snapshot, at)
			}
		case t.s.Version < fifthRelease, !best.NeedsRestore(key) && t.s.IsRebuiltFromDumps(key):
			dropCustody(t.s, key)
		default:
			putCustody(t.s, key, Custody{LostWith: was.ID, Epoch: t.index, Timeline: held.NextTimeline()})
		}
	}
}

func (t *tx) resumeFromSnapshot(best Copy, node string, at time.Time) {
	held := t.s.Custody.At(best.Component)
	snap := t.recordRemoteAsSnapshotHolder(*best.Snapshot)
	switch {
	case best.Wanted:
		setCustody(t.s, best.Component, Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: held.Next}, at)
	case t.s.Version < thirdRelease:
		putCustody(t.s, best.Component, Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: snap.Timeline})
	default:
		a := newTakeOverAttempt(held, node, snap, at)
		a.Manual = true
		t.beginTakeOverAttempt(a, snap, at)
	}
}

// recordRemoteAsSnapshotHolder records a backup remote as a holder of the snapshot if the only reachable copy is in a backup there, so that nodes can fetch it.
func (t *tx) recordRemoteAsSnapshotHolder(snap Snapshot) Snapshot {
	if t.s.Version < fifthRelease {
		return snap
	}
	snap = t.s.WithBackup(snap)
	for _, same := range t.s.ComponentSnapshots(snap.CustodyKey()) {
		if same.hasSameContent(snap) && same.Remote == "" && snap.Remote != "" {
			same.Remote = snap.Remote
			t.s.Snapshots = t.s.Snapshots.Set(same.Key(), same)
		}
	}
	return snap
}

// IsRebuiltFromDumps reports whether a server that has lost all copies is recreated empty, because one of its databases has its own snapshot to load.
func (s *State) IsRebuiltFromDumps(component string) bool {
	return slices.ContainsFunc(s.Carried(component), s.databaseHasOwnCopy)
}

func (s *State) databaseHasOwnCopy(database string) bool {
	_, has := s.Successor(database, s.Custody.At(database).Node)
	return has
}
