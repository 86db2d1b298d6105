package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// fallBacks proposes the way on for take-overs that have not succeeded yet. It prefers what loses the least: the old node's
// data, then the same copy on a second node, then an older copy.
func (d *decision) fallBacks() {
	for key := range d.s.Transit.All() {
		c := d.s.Custody.At(key)
		if !c.TakingOver() {
			continue
		}
		cmd := state.FallBack{Component: key, Timeline: c.Timeline, At: d.now}
		if state.CanFallBack(d.s, cmd) == "" && d.handsBack(key, c.Attempt) {
			d.cmds = append(d.cmds, cmd)
		} else if next, ok := d.nextAttempt(cmd, c); ok && state.CanFallBack(d.s, next) == "" {
			d.cmds = append(d.cmds, next)
		}
	}
}

// handsBack reports whether the old node, which is back, should have the state again. A person's decision stands while it can succeed.
// So does a take-over that another volume has completed: otherwise a program would get data of two different times.
func (d *decision) handsBack(key string, a state.Attempt) bool {
	if !a.Manual && !d.otherVolumeHasLeft(key, a.From) || a.Failed {
		return true
	}
	system, service, _ := state.SplitCustodyKey(key)
	c := d.s.Custody.At(key)
	return !slices.ContainsFunc(d.s.ServiceInstances(system, service), func(r state.Instance) bool {
		return !r.Obsolete && r.Node != a.From && r.Phase != state.Lost && state.HolderUp(d.s, r, c)
	})
}

// otherVolumeHasLeft reports whether a volume that is taken over together with a component is in use on another node than from.
func (d *decision) otherVolumeHasLeft(component, from string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	isOfThisDeath := func(loss state.Loss) bool {
		return loss.Node == from && loss.Base != "" && loss.At.Sub(d.s.Custody.At(component).Attempt.At).Abs() < time.Minute
	}
	for _, mate := range plan.StoresOf(d.s, system, service) {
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

// nextAttempt fills in what cmd should try; ok is false if the present attempt goes on.
func (d *decision) nextAttempt(cmd state.FallBack, c state.Custody) (_ state.FallBack, ok bool) {
	a := c.Attempt
	if a.Final {
		return cmd, false
	}
	if failed := cmp.Or(a.RejectedBy, d.failedOn(cmd.Component)); failed != "" && a.To == "" { // it may only lack a server, an extension or a locale
		without := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Draining = true; return n }, failed)
		if cmd.To = d.placeOf(without, cmd.Component); cmd.To != "" {
			cmd.Snapshot, cmd.Why = a.Snapshot, fmt.Sprintf("node %s retries the take-over that failed on %s", d.s.NodeName(cmd.To), d.s.NodeName(failed))
			return cmd, true
		}
	}
	switch {
	case a.RejectedBy != "":
		cmd.Why = fmt.Sprintf("snapshot %d cannot be loaded on %s", a.Snapshot, d.s.NodeName(a.RejectedBy))
	case d.copyIsGone(cmd.Component, c.Snapshot):
		cmd.Why = fmt.Sprintf("no node that is up has snapshot %d", a.Snapshot)
	default:
		return cmd, false
	}
	if older, found := plan.OlderCopy(d.s, cmd.Component); found {
		cmd.Snapshot = older.Generation
		return cmd, true
	}
	// If no copy loads, the nodes are likely at fault. Once they are mended, the newest copy must be the one that loads.
	cmd.Snapshot, cmd.Final, cmd.Why = a.First, true, cmd.Why+", and no older snapshot may be used"
	return cmd, a.RejectedBy != "" && a.Snapshot != a.First
}

// failedOn returns the node on which a component's instance has failed; "" = none.
func (d *decision) failedOn(key string) string {
	system, service, _ := state.SplitCustodyKey(key)
	for _, r := range d.s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Phase == state.Failed {
			return r.Node
		}
	}
	return ""
}

// copyIsGone reports whether each holder of a snapshot has lost it, or has been dead for as long as the policy waits for a node.
func (d *decision) copyIsGone(key, id string) bool {
	system, service, _ := state.SplitCustodyKey(key)
	if slices.ContainsFunc(d.s.ServiceInstances(system, service), func(r state.Instance) bool { return r.Phase == state.Restored && r.Snapshot == id }) {
		return false
	}
	patience, gone := plan.HolderPatience(d.s.Policy(system, service)), true
	for _, snap := range d.s.ComponentSnapshots(key) {
		if snap.ID == id && snap.Remote != "" && !d.givesUpOnRemote(snap) {
			return false
		}
		for _, holder := range snap.Holders {
			n, member := d.s.Nodes.Get(holder)
			awaited := n.Down && holder == d.s.Custody.At(key).Attempt.From // before the take-over
			if snap.ID == id && member && !awaited {
				gone = n.Fenced && d.fencedFor(n, patience) && gone // asked of each, so that their waits run together
			}
		}
	}
	return gone
}

// givesUpOnRemote reports whether a take-over has failed to read a snapshot from its remote, and a node has the next older copy.
func (d *decision) givesUpOnRemote(snap state.Snapshot) bool {
	older, _ := plan.OlderCopy(d.s, snap.CustodyKey())
	return len(older.Holders) > 0 && slices.ContainsFunc(d.s.ServiceInstances(snap.System, snap.Service), func(r state.Instance) bool {
		return !r.Obsolete && r.Phase == state.Failed && failedOnRemote(d.s, r, snap.Remote)
	})
}

func failedOnRemote(s *state.State, r state.Instance, remote string) bool {
	if s.Version < state.CopiesVersion { // such reports have only their text
		return strings.Contains(r.Reason, plan.RemoteLabel(remote)+":")
	}
	return s.Custody.At(r.CustodyKey()).Attempt.RemoteFailed
}
