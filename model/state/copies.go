package state

import (
	"cmp"
	"slices"
	"time"
)

// Code that picks or discards a copy of data uses Copies.Best and Copies.LostWithout. State.Apply does too, so their results must not change.

// CopyKind is the form in which a copy of a service's data is stored, such as a replica or a snapshot.
type CopyKind string

// The forms in which a copy of a service's data can be stored.
const (
	CopyLive     CopyKind = "live"     // the live files, on the node that owns the data
	CopyReplica  CopyKind = "replica"  // the files of a replica
	CopyOld      CopyKind = "old"      // the files left on the old node after a move or a failover
	CopySnapshot CopyKind = "snapshot" // a snapshot on a node's disk, or one that was moved to a backup remote to free space
	CopyBackup   CopyKind = "backup"   // a snapshot that is part of a backup on a remote
)

// Copy describes one copy of a volume or database: where it is stored, in which form, and how old its data is.
type Copy struct {
	Kind      CopyKind
	Component string
	// Exactly one of Node and Remote is set.
	Node, Remote string
	InReach      bool
	// At is the time at which the data was copied. It is zero if the data is current, or the time is unknown.
	At      time.Time
	Replica Replica
	// Snapshot is never nil, and must not be modified. If Unlisted is set, only its key, id and time are filled in.
	Snapshot *Snapshot
	// Unlisted marks a backed-up snapshot that State no longer lists. It can be loaded only by restoring from that backup.
	Unlisted bool
	// Wanted marks the snapshot that a pending restore is about to load.
	Wanted bool

	// sameDataKey is the key of a snapshot with the same data as this copy. It is empty if no such snapshot is known.
	sameDataKey string
}

// Copies lists copies of services' data, such as replicas and snapshots. Within a component, newer data comes first.
type Copies []Copy

// Copies returns all known copies of a component's data, on the cluster's nodes and on backup remotes.
func (s *State) Copies(component string) Copies {
	all := slices.Concat(s.nonSnapshotCopies(component), s.snapshotCopies(component))
	all = slices.DeleteFunc(all, func(x Copy) bool { return x.Remote == "" && !s.Nodes.Has(x.Node) })
	none := &Snapshot{}
	for i := range all {
		x := &all[i]
		x.Component = component
		x.Snapshot = cmp.Or(x.Snapshot, none)
		x.InReach = x.Remote != "" || !s.Nodes.Ref(x.Node).Down
	}
	return all
}

// AllCopies returns the copies of all components whose key starts with prefix.
func (s *State) AllCopies(prefix string) (all Copies) {
	components := map[string]bool{}
	for component := range s.Custody.Refs(prefix) {
		components[component] = true
	}
	for _, snap := range s.Snapshots.Refs(prefix) {
		components[snap.CustodyKey()] = true
	}
	for _, loss := range s.Losses.Refs(prefix) {
		components[loss.Component] = true
	}
	for _, component := range SortedKeys(components) {
		all = append(all, s.Copies(component)...)
	}
	return all
}

// nonSnapshotCopies returns a component's live files, its replicas, and the old files that moves and failovers left behind.
func (s *State) nonSnapshotCopies(component string) Copies {
	held := s.Custody.At(component)
	all := Copies{{Kind: CopyLive, Node: held.Node, sameDataKey: s.Nodes.At(held.Node).Saved[component]}}

	replicas := slices.Clone(s.Replication.At(component).Replicas)
	if IsMirror(held.Carrier) && held.Node != "" {
		replicas = slices.Clone(s.Replication.At(held.Carrier).Replicas)
	}
	slices.SortStableFunc(replicas, func(a, b Replica) int {
		return cmp.Or(compareFalseFirst(a.Unproven, b.Unproven), compareFalseFirst(s.Nodes.At(a.Node).Down, s.Nodes.At(b.Node).Down))
	})
	for _, x := range replicas {
		if s.IsMember(x.Node) {
			all = append(all, Copy{Kind: CopyReplica, Node: x.Node, Replica: x})
		}
	}

	if held.From != "" {
		final, _ := s.SnapshotByID(component, held.Snapshot)
		all = append(all, Copy{Kind: CopyOld, Node: held.From, At: final.At, sameDataKey: final.Key()})
	}
	for _, loss := range s.LossesOf(component) {
		if loss.AwaitsCopy() {
			all = append(all, Copy{Kind: CopyOld, Node: loss.Node, At: loss.At})
		}
	}
	if _, recorded := s.AwaitedLoss(component, held.Attempt.From); !recorded && held.TakingOver() {
		all = append(all, Copy{Kind: CopyOld, Node: held.Attempt.From, At: held.Attempt.At})
	}
	return all
}

func compareFalseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (s *State) snapshotCopies(component string) (all Copies) {
	wanted := s.Custody.At(component).Wanted
	add := func(x Copy) {
		x.At = x.Snapshot.At
		x.Wanted = x.Snapshot.ID == wanted && x.Snapshot.Kind().CanBeNewest()
		all = append(all, x)
	}
	for key, snap := range s.Snapshots.Refs(component + "/") {
		for _, node := range snap.Holders {
			add(Copy{Kind: CopySnapshot, Node: node, Snapshot: snap, sameDataKey: key})
		}
		if snap.Remote != "" {
			add(Copy{Kind: CopySnapshot, Remote: snap.Remote, Snapshot: snap, sameDataKey: key})
		}
	}
	for remote := range s.Remotes.Refs("") {
		for _, x := range s.backupCopiesOnRemote(remote, component) {
			add(x)
		}
	}
	slices.SortStableFunc(all, func(a, b Copy) int { return cmp.Compare(b.Snapshot.Generation, a.Snapshot.Generation) })
	return all
}

// backupCopiesOnRemote returns a component's snapshots in the newest backup on a remote, except those that were evicted to that remote.
func (s *State) backupCopiesOnRemote(remote, component string) (all Copies) {
	have := s.Offsite.At(OffsiteKey(remote, component))
	if have.Generation == 0 || s.Version < fifthRelease {
		return nil
	}
	// If the newest snapshot is an import or is damaged, the backup also contains the next best snapshot.
	own, _ := s.NewestOwn(component, func(x Snapshot) bool { return x.Generation <= have.Generation && !x.Bad() })
	system, service, container := SplitCustodyKey(component)
	knowsNewest := s.Snapshots.At(SnapshotKey(system, service, container, have.Generation)).ID == have.ID
	listed := false
	for key, snap := range s.Snapshots.Refs(component + "/") {
		isNextBest := knowsNewest && snap.Generation == own.Generation
		isThere := snap.ID == have.ID || snap.Generation == have.Verified || isNextBest
		if !isThere || !snap.Encrypted { // nodes read only encrypted snapshots from a remote
			continue
		}
		listed = listed || snap.ID == have.ID
		if snap.Remote != remote {
			all = append(all, Copy{Kind: CopyBackup, Remote: remote, Snapshot: snap, sameDataKey: key})
		}
	}
	if listed {
		return all
	}
	snap := &Snapshot{System: system, Service: service, Container: container, Generation: have.Generation, ID: have.ID, At: have.Taken}
	return append(all, Copy{Kind: CopyBackup, Remote: remote, Snapshot: snap, Unlisted: true, sameDataKey: snap.Key()})
}

// IsReplica reports whether the copy is a replica.
func (x Copy) IsReplica() bool { return x.Kind == CopyReplica }

// IsStored reports whether the copy is a snapshot that State lists, whether on a node or on a backup remote.
func (x Copy) IsStored() bool { return (x.Kind == CopySnapshot || x.Kind == CopyBackup) && !x.Unlisted }

// Loads reports whether the copy is a snapshot that could be loaded now, as far as is known.
func (x Copy) Loads() bool { return x.IsStored() && x.InReach && (x.Wanted || !x.Snapshot.Bad()) }

func (x Copy) hasAllWrites() bool { return x.Kind == CopyLive || x.Replica.HasAll() }

// dataCopyRank orders the copies from which a service can resume. A lower rank is better.
type dataCopyRank int

const (
	rankLiveFiles       dataCopyRank = 0
	rankPendingRestore  dataCopyRank = 1
	rankRegularSnapshot dataCopyRank = 2
	rankDamagedSnapshot dataCopyRank = 3
	rankManualOnly      dataCopyRank = 4 // a copy of this rank is never chosen automatically, only by a user
)

func (x Copy) resumePreferenceRank() dataCopyRank {
	switch {
	case x.hasAllWrites() || x.Replica.Unproven:
		return rankLiveFiles
	case x.Wanted:
		return rankPendingRestore
	case x.Unlisted:
		return rankRegularSnapshot
	case !x.Snapshot.Kind().ServesTakeOver() || x.Snapshot.Discarded:
		return rankManualOnly
	case x.Snapshot.Bad():
		return rankDamagedSnapshot
	}
	return rankRegularSnapshot
}

// Best returns the best copy to resume a service from, among those that the predicate accepts. It prefers the live files, then a replica, the
// snapshot of a pending restore, the newest regular snapshot, and last a damaged snapshot.
func (all Copies) Best(such func(Copy) bool) (best Copy, ok bool) {
	best.Snapshot = &Snapshot{}
	for _, x := range all {
		if x.resumePreferenceRank() < best.resumePreferenceRank() && such(x) {
			best = x
		}
	}
	return best, best.Kind != ""
}

// LostWithout returns the copies whose data would be lost if all copies matching goes were deleted. Data counts as lost unless another reachable copy
// is known to have it. Each old snapshot counts separately.
func (all Copies) LostWithout(goes func(Copy) bool) (lost Copies) {
	present := map[string]bool{} // the components of which a fully up-to-date copy remains
	stored := map[string]bool{}  // keys of the snapshots that keep a reachable copy
	for _, x := range all {
		switch {
		case !x.InReach || goes(x):
		case x.hasAllWrites():
			present[x.Component] = true
		case x.Snapshot.ID != "":
			stored[x.sameDataKey] = true
		}
	}
	for _, x := range all {
		followsPresent := x.Kind == CopyLive || x.IsReplica()
		if followsPresent && present[x.Component] {
			continue
		}
		if goes(x) && !stored[x.sameDataKey] {
			lost = append(lost, x)
		}
	}
	return lost
}

// Where returns the copies that match the predicate.
func (all Copies) Where(such func(Copy) bool) Copies {
	return slices.DeleteFunc(slices.Clone(all), func(x Copy) bool { return !such(x) })
}

// Reaches reports whether the snapshot with the given id is available on a backup remote or on a node that is up.
func (all Copies) Reaches(id string) bool {
	return slices.ContainsFunc(all, func(x Copy) bool { return x.Kind == CopySnapshot && x.InReach && x.Snapshot.ID == id })
}

// On returns a predicate that matches the copies on the given node.
func On(node string) func(Copy) bool { return func(x Copy) bool { return x.Node == node } }

// Successor returns the copy from which a component resumes if node is removed. Some results need a manual restore: see Copy.NeedsRestore.
func (s *State) Successor(component, node string) (Copy, bool) {
	best := s.Copies(component).bestCopyExcludingNode(node)
	if s.Version < fifthRelease || best.resumePreferenceRank() < rankRegularSnapshot {
		return best, best.Kind != ""
	}
	set := s.DataSetOf(component)
	for _, name := range set.Names {
		former := s.Copies(name).bestCopyExcludingNode(node)
		isNewer := best.resumePreferenceRank() > rankRegularSnapshot || former.At.After(best.At)
		if former.resumePreferenceRank() == rankRegularSnapshot && set.Has(*former.Snapshot) && isNewer {
			best = former
		}
	}
	if best.Component == component {
		best = s.InStep(best, node, func(x Copy) bool { return x.Node != node && x.Loads() })
	}
	return best, best.Kind != ""
}

// bestCopyExcludingNode returns the best copy that is not on node. Among copies of the same snapshot, it prefers a reachable one.
func (all Copies) bestCopyExcludingNode(node string) Copy {
	best, _ := all.Best(func(x Copy) bool { return x.Node != node })
	if near, found := all.Best(func(x Copy) bool {
		return x.Node != node && x.IsStored() && x.InReach && x.sameDataKey == best.sameDataKey
	}); found {
		return near
	}
	return best
}

// NeedsRestore reports whether a user must restore this copy by hand, because it exists only in a backup or under a former name of the data.
func (x Copy) NeedsRestore(component string) bool {
	hasFormerName := x.Kind != "" && x.Component != component
	return x.Unlisted || hasFormerName
}

// Heir returns the replica to promote if a user removes the primary's node. It prefers a replica with all commits to an unproven one, and a node that
// is up. The result's Node is empty if there is no candidate.
func Heir(s *State, component string) (heir Replica) {
	best, _ := s.Copies(component).Best(Copy.IsReplica)
	return best.Replica
}

// WithBackup returns snap with Remote set if its only reachable copy is in a backup. It is then read and retained like an evicted snapshot.
func (s *State) WithBackup(snap Snapshot) Snapshot {
	for _, x := range s.Copies(snap.CustodyKey()) {
		if x.IsStored() && x.InReach && x.Snapshot.Generation == snap.Generation {
			snap.Remote = cmp.Or(snap.Remote, x.Remote)
			break
		}
	}
	return snap
}
