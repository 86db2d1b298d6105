package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Surplus returns the keys of a system's snapshots that may be dropped under the policies of its services, in order.
// They are among those of state.Expired, which counts all snapshots alike, unless they belong to chains.
func Surplus(s *state.State, system string, policyOf func(service string) state.StatePolicy) []string {
	components := map[string]bool{}
	for _, snap := range s.Snapshots.Prefix(system + "/") {
		components[state.CustodyKey(system, snap.Service, snap.Container)] = true
	}
	var keys []string
	for _, component := range state.SortedKeys(components) {
		_, service, container := state.SplitCustodyKey(component)
		p := policyOf(service)
		kept := retained(s, component, p)
		if slices.ContainsFunc(s.ComponentSnapshots(component), state.Snapshot.IsChain) {
			kept, p = retainedChains(s, component, p), state.StatePolicy{}
		}
		keepJudged(s, component, kept)
		keepInReach(s, component, kept)
		keys = append(keys, spentTargets(s, component)...)
		keys = append(keys, spareStrays(s, component)...)
		keys = append(keys, spentSecondCopies(s, component, p, kept)...)
		for _, key := range state.Expired(s, system, service, p) {
			if snap := s.Snapshots.At(key); snap.Container == container && !snap.SecondCopy && !kept[snap.Generation] {
				keys = append(keys, key)
			}
		}
	}
	var inTheWay []string
	for key, snap := range s.Snapshots.Refs(system + "/") {
		if givesWay(s, *snap) {
			inTheWay = append(inTheWay, key)
		}
	}
	if len(keys) == 0 {
		return inTheWay
	}
	needed := neededByRollback(s, system)
	keys = slices.DeleteFunc(keys, func(key string) bool { return needed[key] || slices.Contains(inTheWay, key) })
	return append(withoutPartners(s, system, keys), inTheWay...)
}

func isIncidental(x state.Snapshot) bool { return x.Kind().Expiry() == state.ExpiresApart }

// retained returns the generations of a component that newer snapshots of another kind must not push out.
func retained(s *state.State, component string, p state.StatePolicy) map[uint64]bool {
	good := slices.DeleteFunc(s.ComponentSnapshots(component), func(x state.Snapshot) bool { return x.Kind().IsStray() || x.Bad() || x.SecondCopy })
	kept := p.Keeps(slices.DeleteFunc(slices.Clone(good), isIncidental))
	maps.Copy(kept, newestIncidental(good, kept, max(p.Keep, 1)))
	return kept
}

// keepJudged adds the generations that verifications have last dealt with.
func keepJudged(s *state.State, component string, kept map[uint64]bool) {
	system, service, _ := state.SplitCustodyKey(component)
	copies := s.Policy(system, service).Copies
	for _, such := range []func(state.Snapshot) bool{
		func(x state.Snapshot) bool {
			return !x.Proven.IsZero() && !isIncidental(x) && x.Kind().ServesTakeOver()
		}, // a restore or an import may be of older data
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

// keepInReach adds the generations from which the service could go on without its node, and those that tell what a loss is.
func keepInReach(s *state.State, component string, kept map[uint64]bool) {
	copies := s.Copies(component).Where(func(x state.Copy) bool { return x.Loads() && !x.Wanted })
	if best, ok := copies.Best(state.Copy.Loads); ok && !isHeldInReach(s, component) {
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

// isHeldInReach reports whether a node that is up has custody.
func isHeldInReach(s *state.State, component string) bool {
	n, member := s.Nodes.Get(s.Custody.At(component).Node)
	return member && !n.Down
}

// Strays without writes of their own stay until another snapshot is so much newer, and only so many do.
const (
	keepSpare = 7 * oneDay
	maxSpare  = 3
)

// spareStrays returns the keys of those that have expired. None does while the data that contain them are out of reach.
func spareStrays(s *state.State, component string) (keys []string) {
	if !isHeldInReach(s, component) || len(s.LossesOf(component)) > 0 {
		return nil
	}
	return outlived(s, component, func(x state.Snapshot) bool { return x.Worth == state.WorthSpare }, maxSpare, keepSpare)
}

// newestIncidental returns the generations of up to n incidental snapshots, with contents that no other kept one has.
func newestIncidental(snaps []state.Snapshot, kept map[uint64]bool, n int) map[uint64]bool {
	contents := map[string]bool{}
	for _, snap := range snaps {
		contents[snap.ID] = contents[snap.ID] || kept[snap.Generation]
	}
	out := map[uint64]bool{}
	for _, snap := range slices.Backward(snaps) {
		if isIncidental(snap) && !contents[snap.ID] && len(out) < n {
			contents[snap.ID], out[snap.Generation] = true, true
		}
	}
	return out
}

// neededByRollback returns the keys of the snapshots that the next rollback with state would restore, or the automatic
// rollback of a deployment under way.
func neededByRollback(s *state.State, system string) map[string]bool {
	needed := map[string]bool{}
	sys := s.Systems.At(system)
	settled, _ := s.Intent(system, sys.Settled)
	parent, _ := s.Intent(system, s.RollbackIntent(system))
	targets := []state.Intent{parent, settled}
	if beforeFailure, kept := s.Intent(system, settled.Target); kept && settled.Kind == state.KindAuto { // see WayBack
		targets = append(targets, beforeFailure)
	}
	for _, target := range targets {
		if target.Number == 0 || target.Number == sys.Intent {
			continue
		}
		snaps, _ := snapshotsAt(s, system, target)
		for _, snap := range snaps {
			needed[snap.Key()] = true
		}
	}
	specs, _ := IntentInstances(s, settled)
	for _, back := range UndoReturns(s, specs) {
		if snap, ok := s.NewestOwn(state.CustodyKey(system, back.Service, back.Container), func(x state.Snapshot) bool { return x.Timeline == back.Timeline }); ok {
			needed[snap.Key()] = true
		}
	}
	return needed
}

// Retention returns the policy by which the leader drops a service's snapshots. That of an undeployed service is forgotten, and
// the default may keep far less. So all stay, until it is deployed again or a person drops them.
func Retention(s *state.State, system, service string) state.StatePolicy {
	p := s.Policy(system, service)
	if !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete }) {
		p.Keep = state.MaxSnapshots
	}
	return p
}
