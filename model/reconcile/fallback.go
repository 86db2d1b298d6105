package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// proposeNextFailoverAttempts proposes the next attempt for each take-over that has not succeeded yet. It prefers what loses the least data: the old node's own
// files, then the same snapshot on another node, then an older snapshot.
func (d *decision) proposeNextFailoverAttempts() {
	for key := range d.s.Transit.All() {
		c := d.s.Custody.At(key)
		if !c.TakingOver() {
			continue
		}
		cmd := state.FallBack{Component: key, Timeline: c.Timeline, At: d.now}
		if state.CanFallBack(d.s, cmd) == "" && d.shouldReturnToOldNode(key, c.Attempt) {
			d.cmds = append(d.cmds, cmd)
		} else if next, ok := d.chooseNextFailoverAttempt(cmd, c); ok && state.CanFallBack(d.s, next) == "" {
			d.cmds = append(d.cmds, next)
		}
	}
}

// shouldReturnToOldNode reports whether a failover is cancelled because the old node is up again. It continues while it can succeed if it is manual,
// or if a related volume has already moved: otherwise a program would get data from two different times.
func (d *decision) shouldReturnToOldNode(key string, a state.Attempt) bool {
	if !a.Manual && !d.hasRelatedVolumeMoved(key, a.From) || a.Failed {
		return true
	}
	system, service, _ := state.SplitCustodyKey(key)
	c := d.s.Custody.At(key)
	return !slices.ContainsFunc(d.s.ServiceInstances(system, service), func(r state.Instance) bool {
		return !r.Obsolete && r.Node != a.From && r.Phase != state.Lost && state.HolderUp(d.s, r, c)
	})
}

// hasRelatedVolumeMoved reports whether a volume that is taken over together with the component is already in use on a node other than from.
func (d *decision) hasRelatedVolumeMoved(component, from string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	isOfThisDeath := func(loss state.Loss) bool {
		return loss.Node == from && loss.Base != "" && loss.At.Sub(d.s.Custody.At(component).Attempt.At).Abs() < time.Minute
	}
	for _, mate := range query.StoresOf(d.s, system, service) {
		wentBack := slices.ContainsFunc(d.s.LossesOf(mate.CustodyKey()), isOfThisDeath)
		isInUse := d.s.Custody.At(mate.CustodyKey()).Node != ""
		if wentBack && isInUse && mate.Service != service {
			return true
		}
	}
	return slices.ContainsFunc(d.s.LeaseGroup(state.LeaseKeyOf(component)), func(key string) bool {
		system, service := state.SplitLeaseKey(key)
		held := d.s.Custody.At(state.CustodyKey(system, service, types.Volume))
		return held.Node != "" && held.Node != from
	})
}

// chooseNextFailoverAttempt fills cmd with the node or snapshot that a failing take-over should try next. ok is false if the current attempt should continue.
func (d *decision) chooseNextFailoverAttempt(cmd state.FallBack, c state.Custody) (_ state.FallBack, ok bool) {
	a := c.Attempt
	if a.Final {
		return cmd, false
	}
	if failed := cmp.Or(a.RejectedBy, d.nodeOfFailedInstance(cmd.Component)); failed != "" && a.To == "" { // try another node first: this one may only lack a server, an extension or a locale
		without := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Draining = true; return n }, failed)
		if cmd.To = d.placeOf(without, cmd.Component); cmd.To != "" {
			cmd.Snapshot, cmd.Why = a.Snapshot, fmt.Sprintf("node %s retries the take-over that failed on %s", d.s.NodeName(cmd.To), d.s.NodeName(failed))
			return cmd, true
		}
	}
	switch {
	case a.RejectedBy != "":
		cmd.Why = fmt.Sprintf("snapshot %d cannot be loaded on %s", a.Snapshot, d.s.NodeName(a.RejectedBy))
	case d.isSnapshotGone(cmd.Component, c.Snapshot):
		cmd.Why = fmt.Sprintf("no node that is up has snapshot %d", a.Snapshot)
	default:
		return cmd, false
	}
	if older, found := plan.OlderCopy(d.s, cmd.Component); found {
		cmd.Snapshot = older.Generation
		return cmd, true
	}
	// If no snapshot loads, the nodes are probably at fault. Go back to the first one, so that the newest data is loaded once they are repaired.
	cmd.Snapshot, cmd.Final, cmd.Why = a.First, true, cmd.Why+", and no older snapshot may be used"
	return cmd, a.RejectedBy != "" && a.Snapshot != a.First
}

// nodeOfFailedInstance returns the node on which a component's instance has failed, or "".
func (d *decision) nodeOfFailedInstance(key string) string {
	system, service, _ := state.SplitCustodyKey(key)
	for _, r := range d.s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Phase == state.Failed {
			return r.Node
		}
	}
	return ""
}

// isSnapshotGone reports whether every node that had a snapshot has lost it, or has been down for longer than the failover policy waits.
func (d *decision) isSnapshotGone(key, id string) bool {
	system, service, _ := state.SplitCustodyKey(key)
	if slices.ContainsFunc(d.s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Phase == state.Restored && r.Snapshot == id }) {
		return false
	}
	patience, gone := plan.HolderPatience(d.s.Policy(system, service)), true
	for _, snap := range d.s.ComponentSnapshots(key) {
		if snap.ID == id && snap.Remote != "" && !d.shouldSkipUnreadableBackup(snap) {
			return false
		}
		for _, holder := range snap.Holders {
			n, member := d.s.Nodes.Get(holder)
			awaited := n.Down && holder == d.s.Custody.At(key).Attempt.From // the take-over has already waited for this node
			if snap.ID == id && member && !awaited {
				gone = n.Fenced && d.hasBeenFencedFor(n, patience) && gone // call hasBeenFencedFor for every holder, so that their timers run in parallel
			}
		}
	}
	return gone
}

// shouldSkipUnreadableBackup reports whether a take-over has failed to read a snapshot from its backup remote, and a node has the next older snapshot.
func (d *decision) shouldSkipUnreadableBackup(snap state.Snapshot) bool {
	older, _ := plan.OlderCopy(d.s, snap.CustodyKey())
	return len(older.Holders) > 0 && slices.ContainsFunc(d.s.ServiceInstances(snap.System, snap.Service), func(r state.Instance) bool {
		return !r.Obsolete && r.Phase == state.Failed && hasFailedToReadRemote(d.s, r, snap.Remote)
	})
}

func hasFailedToReadRemote(s *state.State, r state.Instance, remote string) bool {
	return s.Custody.At(r.CustodyKey()).Attempt.RemoteFailed
}
