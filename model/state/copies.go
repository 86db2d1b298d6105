package state

import (
	"cmp"
	"slices"
	"time"
)

// Whatever chooses or gives up data reads them as one list, through Best and LostWithout. Apply does too, so both are part of
// the log format.

// CopyKind is the form in which a copy has its data.
type CopyKind string

// Kinds of copy.
const (
	CopyLive     CopyKind = "live"     // the files in custody
	CopyReplica  CopyKind = "replica"  // the files of a standby
	CopyOld      CopyKind = "old"      // the files that a move or a take-over has left behind
	CopySnapshot CopyKind = "snapshot" // in a node's store, or evicted to a remote
	CopyBackup   CopyKind = "backup"   // a snapshot that a remote has as part of a backup
)

// Copy is one place that has a component's data of one time.
type Copy struct {
	Kind      CopyKind
	Component string
	// One of Node and Remote is set.
	Node, Remote string
	InReach      bool
	// At is the time of its data; zero if they are the present ones, or it is not known.
	At      time.Time
	Replica Replica
	// Snapshot is never nil, and must not be changed. If Unlisted, it has little more than its number.
	Snapshot *Snapshot
	// Unlisted says that the catalogue has dropped this snapshot of a backup. It loads only by a restore from that backup.
	Unlisted bool
	// Wanted says that a restore is about to load it.
	Wanted bool

	// equals is the key of the snapshot with the same data; "" if none is known to have them.
	equals string
}

// Copies is a list of copies. Within a component, newer data come first.
type Copies []Copy

// Copies returns all copies of a component that members and remotes are known to have.
func (s *State) Copies(component string) Copies {
	all := slices.Concat(s.filesOf(component), s.storedCopies(component))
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

// AllCopies returns the copies of all components whose key has a prefix.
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

// filesOf returns the copies that are no snapshots.
func (s *State) filesOf(component string) Copies {
	held := s.Custody.At(component)
	all := Copies{{Kind: CopyLive, Node: held.Node, equals: s.Nodes.At(held.Node).Saved[component]}}

	replicas := slices.Clone(s.Replication.At(component).Replicas)
	if IsMirror(held.Carrier) && held.Node != "" {
		replicas = slices.Clone(s.Replication.At(held.Carrier).Replicas)
	}
	slices.SortStableFunc(replicas, func(a, b Replica) int {
		return cmp.Or(falseFirst(a.Unproven, b.Unproven), falseFirst(s.Nodes.At(a.Node).Down, s.Nodes.At(b.Node).Down))
	})
	for _, x := range replicas {
		if s.IsMember(x.Node) {
			all = append(all, Copy{Kind: CopyReplica, Node: x.Node, Replica: x})
		}
	}

	if held.From != "" {
		final, _ := s.SnapshotByID(component, held.Snapshot)
		all = append(all, Copy{Kind: CopyOld, Node: held.From, At: final.At, equals: final.Key()})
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

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// storedCopies returns a copy for each place that has a snapshot.
func (s *State) storedCopies(component string) (all Copies) {
	wanted := s.Custody.At(component).Wanted
	add := func(x Copy) {
		x.At = x.Snapshot.At
		x.Wanted = x.Snapshot.ID == wanted && x.Snapshot.Kind().CanBeNewest()
		all = append(all, x)
	}
	for key, snap := range s.Snapshots.Refs(component + "/") {
		for _, node := range snap.Holders {
			add(Copy{Kind: CopySnapshot, Node: node, Snapshot: snap, equals: key})
		}
		if snap.Remote != "" {
			add(Copy{Kind: CopySnapshot, Remote: snap.Remote, Snapshot: snap, equals: key})
		}
	}
	for remote := range s.Remotes.Refs("") {
		for _, x := range s.backupsOn(remote, component) {
			add(x)
		}
	}
	slices.SortStableFunc(all, func(a, b Copy) int { return cmp.Compare(b.Snapshot.Generation, a.Snapshot.Generation) })
	return all
}

// backupsOn returns what the newest backup on a remote has of a component, but for the snapshots that were evicted there.
func (s *State) backupsOn(remote, component string) (all Copies) {
	have := s.Offsite.At(OffsiteKey(remote, component))
	if have.Generation == 0 || s.Version < CopiesVersion {
		return nil
	}
	// Behind an import or a bad snapshot, a backup has the next best.
	own, _ := s.NewestOwn(component, func(x Snapshot) bool { return x.Generation <= have.Generation && !x.Bad() })
	system, service, container := SplitCustodyKey(component)
	knowsNewest := s.Snapshots.At(SnapshotKey(system, service, container, have.Generation)).ID == have.ID
	listed := false
	for key, snap := range s.Snapshots.Refs(component + "/") {
		isNextBest := knowsNewest && snap.Generation == own.Generation
		isThere := snap.ID == have.ID || snap.Generation == have.Verified || isNextBest
		if !isThere || !snap.Encrypted { // nodes read only encrypted ones from a remote
			continue
		}
		listed = listed || snap.ID == have.ID
		if snap.Remote != remote {
			all = append(all, Copy{Kind: CopyBackup, Remote: remote, Snapshot: snap, equals: key})
		}
	}
	if listed {
		return all
	}
	snap := &Snapshot{System: system, Service: service, Container: container, Generation: have.Generation, ID: have.ID, At: have.Taken}
	return append(all, Copy{Kind: CopyBackup, Remote: remote, Snapshot: snap, Unlisted: true, equals: snap.Key()})
}

// IsReplica reports whether the copy is a standby's.
func (x Copy) IsReplica() bool { return x.Kind == CopyReplica }

// IsStored reports whether the copy is a snapshot of the catalogue, wherever it lies.
func (x Copy) IsStored() bool { return (x.Kind == CopySnapshot || x.Kind == CopyBackup) && !x.Unlisted }

// Loads reports whether the copy is a snapshot that could be loaded now, as far as is known.
func (x Copy) Loads() bool { return x.IsStored() && x.InReach && (x.Wanted || !x.Snapshot.Bad()) }

// isPresent reports whether the copy has every acknowledged write.
func (x Copy) isPresent() bool { return x.Kind == CopyLive || x.Replica.HasAll() }

// merit orders the copies from which a service can go on, the best first.
type merit int

const (
	meritFiles  merit = 0
	meritWanted merit = 1
	meritOwn    merit = 2
	meritBad    merit = 3
	meritNone   merit = 4 // only a person may choose it
)

func (x Copy) merit() merit {
	switch {
	case x.isPresent() || x.Replica.Unproven:
		return meritFiles
	case x.Wanted:
		return meritWanted
	case x.Unlisted:
		return meritOwn
	case !x.Snapshot.Kind().ServesTakeOver():
		return meritNone
	case x.Snapshot.Bad():
		return meritBad
	}
	return meritOwn
}

// Best returns the copy from which a service goes on, of those that such accepts: the live one, a replica, the snapshot that a
// restore wants, the newest own snapshot, and last one that is bad.
func (all Copies) Best(such func(Copy) bool) (best Copy, ok bool) {
	best.Snapshot = &Snapshot{}
	for _, x := range all {
		if x.merit() < best.merit() && such(x) {
			best = x
		}
	}
	return best, best.Kind != ""
}

// LostWithout returns those of the copies that go whose data no other copy within reach has. What is not known to be elsewhere
// counts as lost, and so does each snapshot of the history.
func (all Copies) LostWithout(goes func(Copy) bool) (lost Copies) {
	present := map[string]bool{} // by component
	stored := map[string]bool{}  // by the key of a snapshot
	for _, x := range all {
		switch {
		case !x.InReach || goes(x):
		case x.isPresent():
			present[x.Component] = true
		case x.Snapshot.ID != "":
			stored[x.equals] = true
		}
	}
	for _, x := range all {
		followsPresent := x.Kind == CopyLive || x.IsReplica()
		if followsPresent && present[x.Component] {
			continue
		}
		if goes(x) && !stored[x.equals] {
			lost = append(lost, x)
		}
	}
	return lost
}

// Where returns the copies that such accepts.
func (all Copies) Where(such func(Copy) bool) Copies {
	return slices.DeleteFunc(slices.Clone(all), func(x Copy) bool { return !such(x) })
}

// Reaches reports whether a remote or a live node has the snapshot with an id.
func (all Copies) Reaches(id string) bool {
	return slices.ContainsFunc(all, func(x Copy) bool { return x.Kind == CopySnapshot && x.InReach && x.Snapshot.ID == id })
}

// On accepts the copies on a node.
func On(node string) func(Copy) bool { return func(x Copy) bool { return x.Node == node } }

// Successor returns the copy from which a component goes on when a node is removed. If that has a former name of the data, or is
// Unlisted, it takes a restore.
func (s *State) Successor(component, node string) (Copy, bool) {
	best := s.Copies(component).bestWithout(node)
	if s.Version < CopiesVersion || best.merit() < meritOwn {
		return best, best.Kind != ""
	}
	set := s.DataSetOf(component)
	for _, name := range set.Names {
		former := s.Copies(name).bestWithout(node)
		isNewer := best.merit() > meritOwn || former.At.After(best.At)
		if former.merit() == meritOwn && set.Has(*former.Snapshot) && isNewer {
			best = former
		}
	}
	if best.Component == component {
		best = s.InStep(best, node, func(x Copy) bool { return x.Node != node && x.Loads() })
	}
	return best, best.Kind != ""
}

// bestWithout returns the best copy on another node or a remote, and within reach if that snapshot is.
func (all Copies) bestWithout(node string) Copy {
	best, _ := all.Best(func(x Copy) bool { return x.Node != node })
	if near, found := all.Best(func(x Copy) bool { return x.Node != node && x.IsStored() && x.InReach && x.equals == best.equals }); found {
		return near
	}
	return best
}

// NeedsRestore reports whether a component cannot go on from this result of Successor without a person.
func (x Copy) NeedsRestore(component string) bool {
	hasFormerName := x.Kind != "" && x.Component != component
	return x.Unlisted || hasFormerName
}

// Heir returns the replica that gets custody if a person gives up the primary's node: one that has all commits, or else an unproven one, on a
// node that is up if possible. Its Node is "" if there is none.
func Heir(s *State, component string) (heir Replica) {
	best, _ := s.Copies(component).Best(Copy.IsReplica)
	return best.Replica
}

// WithBackup returns a snapshot as held by a remote, if only a backup has it within reach. It is then read and kept like an
// evicted one.
func (s *State) WithBackup(snap Snapshot) Snapshot {
	for _, x := range s.Copies(snap.CustodyKey()) {
		if x.IsStored() && x.InReach && x.Snapshot.Generation == snap.Generation {
			snap.Remote = cmp.Or(snap.Remote, x.Remote)
			break
		}
	}
	return snap
}
