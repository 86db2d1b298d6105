package snapshots

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// Surplus returns the keys of a system's snapshots that the services' retention policies allow to delete, in order. Except for WAL chains, they are a
// subset of state.Expired, which does not distinguish kinds of snapshots.
func Surplus(s *state.State, system string, policyOf func(service string) state.StatePolicy) []string {
	components := map[string]bool{}
	for _, snap := range s.Snapshots.Prefix(system + "/") {
		components[state.CustodyKey(system, snap.Service, snap.Container)] = true
	}
	var keys []string
	for _, component := range state.SortedKeys(components) {
		_, service, container := state.SplitCustodyKey(component)
		p := policyOf(service)
		kept := retainedSnapshots(s, component, p)
		if slices.ContainsFunc(s.ComponentSnapshots(component), state.Snapshot.IsChain) {
			kept, p = retainedWALChainSnapshots(s, component, p), state.StatePolicy{}
		}
		keepLatestVerifiedSnapshots(s, component, kept)
		keepFailoverAndLossSnapshots(s, component, kept)
		keys = append(keys, expiredPointInTimeSnapshots(s, component)...)
		keys = append(keys, expiredRedundantStraySnapshots(s, component)...)
		keys = append(keys, expiredSecondCopies(s, component, p, kept)...)
		for _, key := range state.Expired(s, system, service, p) {
			if snap := s.Snapshots.At(key); snap.Container == container && !snap.SecondCopy && !kept[snap.Generation] {
				keys = append(keys, key)
			}
		}
	}
	var inTheWay []string
	for key, snap := range s.Snapshots.Refs(system + "/") {
		if shouldDeleteSnapshotForSpace(s, *snap) {
			inTheWay = append(inTheWay, key)
		}
	}
	if len(keys) == 0 {
		return inTheWay
	}
	needed := snapshotsNeededByRollback(s, system)
	keys = slices.DeleteFunc(keys, func(key string) bool { return needed[key] || slices.Contains(inTheWay, key) })
	return append(keepNewestSnapshotGroups(s, system, keys), inTheWay...)
}

func isIncidentalSnapshot(x state.Snapshot) bool { return x.Kind().Expiry() == state.ExpiresApart }

// retainedSnapshots returns the snapshot numbers that a policy keeps. Regular and incidental snapshots are counted separately.
func retainedSnapshots(s *state.State, component string, p state.StatePolicy) map[uint64]bool {
	good := slices.DeleteFunc(s.ComponentSnapshots(component), func(x state.Snapshot) bool { return x.Kind().IsStray() || x.Bad() || x.SecondCopy })
	kept := p.Keeps(slices.DeleteFunc(slices.Clone(good), isIncidentalSnapshot))
	maps.Copy(kept, newestIncidentalSnapshots(good, kept, max(p.Keep, 1)))
	return kept
}

// keepLatestVerifiedSnapshots adds to kept the newest snapshots that have passed a verification, are being verified, or have any verdict.
func keepLatestVerifiedSnapshots(s *state.State, component string, kept map[uint64]bool) {
	system, service, _ := state.SplitCustodyKey(component)
	copies := s.Policy(system, service).Copies
	for _, such := range []func(state.Snapshot) bool{
		func(x state.Snapshot) bool {
			return !x.Proven.IsZero() && !isIncidentalSnapshot(x) && x.Kind().ServesTakeOver()
		}, // a snapshot from a restore or an import may hold older data
		func(x state.Snapshot) bool { return !x.Proven.IsZero() && len(x.Holders) >= copies },
		func(x state.Snapshot) bool { return x.Verification.Verdict == state.VerdictRunning },
		func(x state.Snapshot) bool {
			return x.Verification.Verdict != "" && x.Verification.Verdict != state.VerdictRunning
		},
	} {
		if snap, ok := s.NewestSnapshot(component, such); ok {
			kept[snap.Generation] = true
		}
	}
}

// keepFailoverAndLossSnapshots adds to kept the snapshots from which a service could continue without its node, and those that show what a data loss has
// lost.
func keepFailoverAndLossSnapshots(s *state.State, component string, kept map[uint64]bool) {
	copies := s.Copies(component).Where(func(x state.Copy) bool { return x.Loads() && !x.Wanted })
	if best, ok := copies.Best(state.Copy.Loads); ok && !isDataOwnerUp(s, component) {
		kept[best.Snapshot.Generation] = true
	}
	if best, ok := copies.Best(func(x state.Copy) bool { return x.Kind == state.CopyBackup && s.Remotes.At(x.Remote).Writable() }); ok {
		kept[best.Snapshot.Generation] = true
	}
	for _, loss := range s.LossesOf(component) {
		if loss.Dismissed {
			continue
		}
		if base, ok := s.SnapshotByID(component, loss.Base); ok && !loss.Gone {
			kept[base.Generation] = true
		}
		wasPassedOver := func(x state.Copy) bool { return x.IsStored() && x.At.After(loss.Since) && !x.At.After(loss.At) }
		if newer, ok := s.Copies(component).Best(wasPassedOver); ok && loss.Stray == 0 {
			kept[newer.Snapshot.Generation] = true
		}
	}
}

// isDataOwnerUp reports whether the node that owns a component's data (has custody) is a member, and is up.
func isDataOwnerUp(s *state.State, component string) bool {
	n, member := s.Nodes.Get(s.Custody.At(component).Node)
	return member && !n.Down
}

// A stray snapshot without unique writes is kept until another snapshot is this much newer, and only this many are kept.
const (
	redundantStraySnapshotLifetime = 7 * oneDay
	maxRedundantStraySnapshots     = 3
)

// expiredRedundantStraySnapshots returns the keys of expired stray snapshots without unique writes. None expires while the current data is unreachable, or
// while a data loss is recorded.
func expiredRedundantStraySnapshots(s *state.State, component string) (keys []string) {
	if !isDataOwnerUp(s, component) || len(s.LossesOf(component)) > 0 {
		return nil
	}
	return expiredStraySnapshots(s, component, func(x state.Snapshot) bool { return x.Worth == state.WorthSpare }, maxRedundantStraySnapshots, redundantStraySnapshotLifetime)
}

// newestIncidentalSnapshots returns the numbers of the n newest snapshots taken for a restore, upgrade or move whose data no other kept snapshot has.
func newestIncidentalSnapshots(snaps []state.Snapshot, kept map[uint64]bool, n int) map[uint64]bool {
	contents := map[string]bool{}
	for _, snap := range snaps {
		contents[snap.ID] = contents[snap.ID] || kept[snap.Generation]
	}
	out := map[uint64]bool{}
	for _, snap := range slices.Backward(snaps) {
		if isIncidentalSnapshot(snap) && !contents[snap.ID] && len(out) < n {
			contents[snap.ID], out[snap.Generation] = true, true
		}
	}
	return out
}

// snapshotsNeededByRollback returns the keys of the snapshots that rollback --with-state would restore, or that the automatic rollback of a running
// deployment would.
func snapshotsNeededByRollback(s *state.State, system string) map[string]bool {
	needed := map[string]bool{}
	s = s.WithPurposes(system)
	settled, _ := s.Intent(system, s.Systems.At(system).Settled)
	targets := []uint64{settled.Undo, settled.Number, s.RollbackIntent(system)}
	for _, number := range []uint64{settled.Number, s.Systems.At(system).Intent} { // The user may still want the data from before a failed deployment.
		in, _ := s.Intent(system, number)
		if in.Kind == state.KindAuto || in.Number != settled.Number {
			targets = append(targets, in.BeforeFailure)
		}
	}
	for component, saved := range s.UpdateUnderWay(system).Saved { // it may not have opened yet
		if snap, kept := s.SavedSnapshot(component, saved); kept {
			needed[snap.Key()] = true
		}
	}
	for component := range s.Custody.Refs(system + "/") {
		_, service, _ := state.SplitCustodyKey(component)
		for _, before := range s.DataRecords.At(system + "/" + service).BeforeCommands {
			if snap, kept := s.SavedSnapshot(component, before.Saved); kept {
				needed[snap.Key()] = true
			}
		}
	}
	for _, number := range slices.Compact(slices.Sorted(slices.Values(targets))) {
		target, kept := s.Intent(system, number)
		if !kept {
			continue
		}
		snaps, _ := timelines.RollbackSnapshots(s, system, target)
		for _, snap := range snaps {
			needed[snap.Key()] = true
		}
	}
	specs, _ := query.IntentInstances(s, settled)
	for _, back := range timelines.UndoReturns(s, specs) {
		if snap, ok := s.NewestOwn(state.CustodyKey(system, back.Service, back.Container), func(x state.Snapshot) bool { return x.Timeline == back.Timeline }); ok {
			needed[snap.Key()] = true
		}
	}
	return needed
}

// Retention returns the policy by which the leader deletes a service's snapshots. An undeployed service has lost its policy, and the default may keep
// far fewer. So all its snapshots stay until it is deployed again, or a user deletes them.
func Retention(s *state.State, system, service string) state.StatePolicy {
	p := s.Policy(system, service)
	if !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete }) {
		p.Keep = state.MaxSnapshots
	}
	return p
}
