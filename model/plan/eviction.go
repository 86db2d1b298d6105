package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// HoldingRemotes returns the remotes that may hold a component's snapshots in place of a node, those that work first.
func HoldingRemotes(s *state.State, component string) []state.Remote {
	var working, failing []state.Remote
	for name, r := range s.Remotes.All() {
		switch cause := r.Tasks[state.TaskBackup].Failure.Cause; {
		case s.Version < state.EvictionVersion || !r.Writable() || !goesTo(s, name, component):
		case cause == "" || cause == state.CauseSource:
			working = append(working, r)
		default:
			failing = append(failing, r)
		}
	}
	return append(working, failing...)
}

// RemoteLabel names a remote in the failure of a step that could not read it. Before Version 17 the leader goes by that.
func RemoteLabel(name string) string { return "remote " + name }

// OutlivesItsFiles reports whether a snapshot that a node takes now is about to be the only copy: a restore will replace the
// files, gc will delete them, or their service sleeps in its snapshot.
func OutlivesItsFiles(s *state.State, node, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	c := s.Custody.At(component)
	stays := slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Node == node && r.OnDemand == nil })
	return !stays || c.Node != node || c.Wanted != "" || c.Pinned != ""
}

// EvictableSnapshots returns the snapshots that a node may leave to a remote, in that order: the oldest first, and the newest
// of each state last.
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

// MayEvict reports whether a node may leave a snapshot to a remote.
func MayEvict(s *state.State, node string, snap state.Snapshot) bool {
	component := snap.CustodyKey()
	isCustodian := s.Custody.At(component).Node == node
	hasBytes := slices.Contains(snap.Holders, node) || isCustodian && snap.Remote == "" // a move leaves them there
	if !hasBytes || !snap.Encrypted || s.IsAwaited(snap) || len(HoldingRemotes(s, component)) == 0 {
		return false
	}
	head, _ := s.NewestSnapshot(component, state.Snapshot.IsChain)
	growsHere := snap.IsChain() && snap.Archive.Chain == head.Archive.Chain && head.Remote == ""
	return !growsHere && (isCustodian || !servesNextTakeOver(s, snap))
}

// servesNextTakeOver reports whether a snapshot is the one that copies are for, or the verified one behind it.
func servesNextTakeOver(s *state.State, snap state.Snapshot) bool {
	if s.PolicyOf(snap.CustodyKey()).Copies == 1 {
		return false
	}
	copies := s.Copies(snap.CustodyKey()).Where(func(x state.Copy) bool { return x.Loads() && !x.Wanted })
	first, _ := copies.Best(state.Copy.Loads)
	verified, _ := copies.Best(func(x state.Copy) bool { return isVerified(*x.Snapshot) })
	return snap.ID == first.Snapshot.ID || snap.ID == verified.Snapshot.ID
}

// OldPackage is a package that only a rollback over several deployments would need.
type OldPackage struct {
	Tree            string
	System, Service string
	Generation      uint64 // the last that had it
	At              time.Time
}

// OldPackages returns the packages that may give way, the oldest first.
func OldPackages(s *state.State) (all []OldPackage) {
	stays, old := map[string]bool{}, map[string]OldPackage{}
	for _, in := range s.Intents.Refs("") {
		for _, service := range state.SortedKeys(in.Packages) {
			tree := in.Packages[service]
			stays[tree] = stays[tree] || !in.Evictable || isRecent(s, in)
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

// isRecent reports whether an intent runs, is being deployed, or is the one that a rollback returns to.
func isRecent(s *state.State, in *state.Intent) bool {
	sys := s.Systems.At(in.System)
	return in.Number == sys.Intent || in.Number == sys.Settled || in.Number == s.RollbackIntent(in.System)
}

// ReturningPackages returns the packages that a rollback needs again, and that may have given way meanwhile.
func ReturningPackages(s *state.State, rollback Plan, target state.Intent) []string {
	if !target.Evictable {
		return nil
	}
	needed := map[string]bool{}
	for _, added := range rollback.Added {
		for _, tree := range added.Spec.Packages() {
			needed[tree] = true
		}
	}
	for _, r := range s.Instances.Refs("") {
		for _, tree := range r.Spec.Packages() {
			delete(needed, tree)
		}
	}
	return state.SortedKeys(needed)
}
