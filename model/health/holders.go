package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file compares the holders of a service's newest snapshot with the copies that its model asks for.

const (
	// A copy may take copyGrace, and the time for its bytes at slowCopy a second.
	copyGrace = time.Minute
	slowCopy  = 5 << 20
	// missedCopies is how many snapshots in a row show that copying fails, although none is kept for long.
	missedCopies = 5

	tooFewNodes = "the cluster has too few nodes; add a node, or lower the copies setting"
)

func (e *examination) checkHolders(r *state.Instance) {
	wanted := e.s.PolicyOf(r.CustodyKey()).Copies
	if wanted < 2 {
		e.checkSecondCopy(r)
		return
	}
	newest, exists := e.newestOwn(r.CustodyKey())
	if !exists {
		e.checkFirstSnapshot(r, wanted)
		return
	}
	has := e.copiesOf(r.CustodyKey())[newest.Generation]
	if has >= wanted {
		return
	}
	gaps := e.holderGaps(newest)
	isSick := func(g gap) bool { return e.s.Nodes.At(g.node).Sick != "" }
	hasRoom := has+len(slices.DeleteFunc(slices.Clone(gaps), isSick)) >= wanted
	if hasRoom && !e.isCopyOverdue(r, newest, wanted) {
		return
	}
	p := Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: seeMembers}
	why := reasons(gaps)
	if has+len(gaps) < wanted {
		why = tooFewNodes
	}
	if e.wasAlwaysOneNode() {
		p.Severity = Info
	}
	p.Message = withReason(fmt.Sprintf("the newest snapshot of %s has %d of %d copies", r.Service, has, wanted), why)
	e.add(p)
}

func (e *examination) wasAlwaysOneNode() bool { return e.members() == 1 && e.s.Removed.Len() == 0 }

// checkFirstSnapshot reports data that are to have copies, and have no snapshot to copy.
func (e *examination) checkFirstSnapshot(r *state.Instance, wanted int) {
	isArchived := r.Replicates || r.Server() != "" // see archiveProblem
	isSavedAtSleep := r.OnDemand != nil && r.OnDemand.Stored
	hasRun := r.Phase == state.Active || r.Slept || state.RestsWithData(e.s, *r)
	if isArchived || isSavedAtSleep || !hasRun {
		return
	}
	p := Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: "isonomia snapshot " + r.Service}
	var why string
	switch due, scheduled := plan.NextSnapshot(e.s, *r); {
	case e.members() < wanted:
		why = tooFewNodes
		p.Hint = seeMembers
	case plan.SnapshotInterval(e.s, r.System, r.Service) == 0:
		why = "only snapshots are copied to other nodes, and no snapshot is scheduled; set every to an interval such as 1h"
	case !scheduled:
		why = "the service gets no scheduled snapshot while it is stopped"
	case e.seen.Now.Sub(r.At) < copyGrace || due.Before(e.seen.Now): // see scheduleProblem
		return
	default:
		why = "the service's first snapshot is due at " + due.UTC().Format("2006-01-02 15:04 UTC")
		p.Severity = Info
	}
	if e.wasAlwaysOneNode() {
		p.Severity = Info
	}
	p.Message = withReason(fmt.Sprintf("%s has 1 of %d copies of its data", r.Service, wanted), why)
	e.add(p)
}

// checkSecondCopy says why other managers have no recent second copy.
func (e *examination) checkSecondCopy(r *state.Instance) {
	if !e.s.PolicyOf(r.CustodyKey()).SecondCopy || r.Phase != state.Active || e.s.Nodes.At(r.Node).Down || !e.hasOtherManager(r.Node) {
		return
	}
	why := "no other manager node has enough free disk space. " + plan.RemedyForObstacle(e.s, r.InstanceSpec, budget.NoRoom)
	if id := plan.SecondHolder(e.s, r.System, r.Service); id != "" {
		newest, exists := e.newestOwn(r.CustodyKey())
		if !exists || state.HeldByOther(e.s, newest, r.Node) || e.s.Nodes.At(id).Down || !e.isCopyOverdue(r, newest, 2) {
			return
		}
		why = e.s.NodeName(id) + " has not fetched the newest snapshot"
	}
	e.add(Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: "isonomia df",
		Message: withReason(r.Service+" gets no new second copy of its data on another node", why)})
}

func (e *examination) hasOtherManager(node string) bool {
	for id, n := range e.s.Nodes.All() {
		if id != node && plan.MayHoldSecondCopies(n) {
			return true
		}
	}
	return false
}

func (e *examination) newestOwn(component string) (state.Snapshot, bool) {
	return e.s.NewestOwn(component, func(state.Snapshot) bool { return true })
}

// copiesOf counts the holders of a component's snapshots, by generation. Those that are down count: their disks may be sound, and
// they have a problem of their own. A backup does not, for copies asks for nodes.
func (e *examination) copiesOf(component string) map[uint64]int {
	count := map[uint64]int{}
	for _, x := range e.s.Copies(component) {
		isKept := x.Remote != "" || e.s.IsMember(x.Node) && !e.s.Nodes.At(x.Node).Left
		if x.Kind == state.CopySnapshot && isKept {
			count[x.Snapshot.Generation]++
		}
	}
	return count
}

// isCopyOverdue goes by all snapshots since the last one with enough copies. With a short schedule, the newest is always young.
func (e *examination) isCopyOverdue(r *state.Instance, newest state.Snapshot, wanted int) bool {
	since := newest.At
	copies := e.copiesOf(r.CustodyKey())
	var safe state.Snapshot
	for _, snap := range slices.Backward(e.s.ComponentSnapshots(r.CustodyKey())) {
		if !snap.Kind().ServesTakeOver() {
			continue
		}
		if copies[snap.Generation] >= wanted {
			safe = snap
			break
		}
		since = snap.At
	}
	if wasKept := safe.Generation > 0; wasKept && newest.Generation-safe.Generation >= missedCopies {
		since = safe.At
	} else if !wasKept && newest.Kind() == state.SnapshotRoutine { // its earlier steps were dropped
		since = newest.Archive.From
	}
	in, _ := e.s.Intent(r.System, e.s.Systems.At(r.System).Intent) // it may have asked for more copies
	patience := copyGrace + time.Duration(newest.Size/slowCopy)*time.Second
	return min(e.seen.Now.Sub(since), e.seen.Now.Sub(in.At)) > patience
}

// holderGaps says of each further member why it lacks a snapshot.
func (e *examination) holderGaps(snap state.Snapshot) (gaps []gap) {
	for id, n := range e.s.Nodes.All() {
		if n.Left || n.Removed || !n.Accepts(snap.System) || slices.Contains(snap.Holders, id) {
			continue
		}
		why := "has not fetched the snapshot"
		switch {
		case n.Down:
			why = "is down"
		case n.Draining:
			why = "is drained"
		case n.Sick != "":
			why = "accepts no snapshots (" + n.Sick + ")"
		}
		gaps = append(gaps, gap{why: n.Name + " " + why, node: id})
	}
	return gaps
}

// causeOfFewHolders returns why no further node takes a copy.
func (q inquiry) causeOfFewHolders(p Problem) *Problem {
	return first(q.s.ServiceInstances(p.System, p.Service), func(r state.Instance) *Problem {
		newest, _ := q.newestOwn(r.CustodyKey())
		if !state.HeldByOther(q.s, newest, "") {
			return first(newest.Holders, q.absence)
		}
		return causeOfGaps(q.holderGaps(newest), func(g gap) *Problem {
			return q.find(topic{node: q.s.NodeName(g.node)}, NodeDown, NodeUnreachable, NodeSick)
		})
	})
}
