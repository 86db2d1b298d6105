package snapshots

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// HoldingRemotes returns the backup remotes that may store a component's snapshots instead of a node. Working remotes come first.
func HoldingRemotes(s *state.State, component string) []state.Remote {
	var working, failing []state.Remote
	for name, r := range s.Remotes.All() {
		switch cause := r.Tasks[state.TaskBackup].Failure.Cause; {
		case !r.Writable() || !isBackedUpToRemote(s, name, component):
		case cause == "" || cause == state.CauseSource:
			working = append(working, r)
		default:
			failing = append(failing, r)
		}
	}
	return append(working, failing...)
}

// RemoteLabel names a backup remote in the error of a step that could not read it. Before State version 17, the leader matches this text.
func RemoteLabel(name string) string { return "remote " + name }

// OutlivesItsFiles reports whether a snapshot that a node takes now will soon be the only copy of the data: a restore will replace the files, gc will
// delete them, or the service sleeps with its data in a snapshot.
func OutlivesItsFiles(s *state.State, node, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	c := s.Custody.At(component)
	stays := slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && r.OnDemand == nil })
	return !stays || c.Node != node || c.Wanted != "" || c.Pinned != ""
}

// EvictableSnapshots returns the snapshots that a node may move to a backup remote to free space, in the order to evict them: the oldest first, and
// each service's newest snapshot last.
func EvictableSnapshots(s *state.State, node string) []state.Snapshot {
	var older, newest []state.Snapshot
	for _, snap := range s.Snapshots.All() {
		if !MayEvict(s, node, snap) {
			continue
		}
		if last, _ := s.NewestSnapshot(snap.CustodyKey(), nil); last.ID == snap.ID {
			newest = append(newest, snap)
		} else {
			older = append(older, snap)
		}
	}
	slices.SortStableFunc(older, func(a, b state.Snapshot) int { return a.At.Compare(b.At) })
	slices.SortStableFunc(newest, func(a, b state.Snapshot) int { return cmp.Compare(b.Size, a.Size) })
	return append(older, newest...)
}

// MayEvict reports whether a node may move a snapshot to a backup remote to free disk space.
func MayEvict(s *state.State, node string, snap state.Snapshot) bool {
	component := snap.CustodyKey()
	isCustodian := s.Custody.At(component).Node == node
	hasBytes := slices.Contains(snap.Holders, node) || isCustodian && snap.Remote == "" // after a move, the data's new node also has the snapshot's contents
	if !hasBytes || !snap.Encrypted || s.IsAwaited(snap) || len(HoldingRemotes(s, component)) == 0 {
		return false
	}
	head, _ := s.NewestSnapshot(component, state.Snapshot.IsChain)
	growsHere := snap.IsChain() && snap.Archive.Chain == head.Archive.Chain && head.Remote == ""
	return !growsHere && (isCustodian || !ServesNextTakeOver(s, snap))
}

// ServesNextTakeOver reports whether a failover would continue from this snapshot, or would fall back to it as the best verified one.
func ServesNextTakeOver(s *state.State, snap state.Snapshot) bool {
	if s.PolicyOf(snap.CustodyKey()).Copies == 1 {
		return false
	}
	copies := s.Copies(snap.CustodyKey()).Where(func(x state.Copy) bool { return x.Loads() && !x.Wanted })
	first, _ := copies.Best(state.Copy.Loads)
	verified, _ := copies.Best(func(x state.Copy) bool { return isVerified(*x.Snapshot) })
	return snap.ID == first.Snapshot.ID || snap.ID == verified.Snapshot.ID
}

// OldPackage is a package that only a rollback across several deployments would need.
type OldPackage struct {
	Tree            string
	System, Service string
	Generation      uint64 // the last generation that used the package
	At              time.Time
}

// OldPackages returns the packages that may be deleted from a full disk, oldest first.
func OldPackages(s *state.State) (all []OldPackage) {
	stays, old := map[string]bool{}, map[string]OldPackage{}
	for _, in := range s.Intents.Refs("") {
		for _, service := range state.SortedKeys(in.Packages) {
			tree := in.Packages[service]
			stays[tree] = stays[tree] || !in.Evictable || isCurrentOrRollbackTarget(s, in)
			old[tree] = OldPackage{Tree: tree, System: in.System, Service: service, Generation: in.Last, At: in.At}
		}
	}
	for _, r := range s.Instances.Refs("") {
		for _, tree := range r.Spec.Packages() {
			stays[tree] = true
		}
	}
	for _, p := range s.Pending.Refs("") {
		for _, part := range p.Parts {
			for _, tree := range part.Packages {
				stays[tree] = true
			}
		}
	}
	for _, tree := range state.SortedKeys(old) {
		if !stays[tree] && tree != "" {
			all = append(all, old[tree])
		}
	}
	slices.SortStableFunc(all, func(a, b OldPackage) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Generation, b.Generation)) })
	return all
}

func isCurrentOrRollbackTarget(s *state.State, in *state.Intent) bool {
	sys := s.Systems.At(in.System)
	return in.Number == sys.Intent || in.Number == sys.Settled || in.Number == s.RollbackIntent(in.System)
}
