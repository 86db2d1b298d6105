package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// This file checks that a service's newest snapshot is stored on as many nodes as its copies setting asks for.

const (
	// Copying a snapshot to another node may take snapshotCopyGracePeriod, plus the time to transfer its size at minCopyBytesPerSecond.
	snapshotCopyGracePeriod = time.Minute
	minCopyBytesPerSecond   = 5 << 20
	// missedCopiesThreshold is how many consecutive snapshots must lack copies to show that copying fails, even if each is deleted soon.
	missedCopiesThreshold = 5

	tooFewNodesMessage = "the cluster has too few nodes; add a node, or lower the copies setting"
)

func (e *problemChecker) checkSnapshotCopies(r *state.Instance) {
	wanted := e.s.PolicyOf(r.CustodyKey()).Copies
	if wanted < 2 {
		e.checkHourlySecondCopy(r)
		return
	}
	newest, exists := e.newestOwnSnapshot(r.CustodyKey())
	if !exists {
		e.checkFirstSnapshot(r, wanted)
		return
	}
	has := e.countCopiesBySnapshot(r.CustodyKey())[newest.Generation]
	if has >= wanted {
		return
	}
	gaps := e.missingSnapshotCopyReasons(newest)
	trust := plan.TrustIn(config.ParseKnown, e.s)
	takesNone := func(g shortfall) bool {
		return e.s.Nodes.At(g.node).Sick != "" || !trust.Allows(g.node, r.CustodyKey(), plan.HoldCopy)
	}
	hasRoom := has+len(slices.DeleteFunc(slices.Clone(gaps), takesNone)) >= wanted
	if hasRoom && !e.isSnapshotCopyOverdue(r, newest, wanted) {
		return
	}
	p := Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: membersHint}
	why := joinReasons(gaps)
	if has+len(gaps) < wanted {
		why = tooFewNodesMessage
	}
	if e.wasAlwaysSingleNodeCluster() {
		p.Severity = Info
	}
	p.Message = withReason(fmt.Sprintf("the newest snapshot of %s has %d of %d copies", r.Service, has, wanted), why)
	e.addProblem(p)
}

func (e *problemChecker) wasAlwaysSingleNodeCluster() bool {
	return e.countMembers() == 1 && e.s.Removed.Len() == 0
}

// checkFirstSnapshot reports a service that should have copies of its data on other nodes, but has no snapshot to copy yet.
func (e *problemChecker) checkFirstSnapshot(r *state.Instance, wanted int) {
	isArchived := r.Replicates || r.Server() != "" // walArchiveProblem reports the database servers that archive their WAL
	isSavedAtSleep := r.OnDemand != nil && r.OnDemand.Stored
	hasRun := r.Phase == state.Active || r.Slept || state.RestsWithData(e.s, *r)
	if isArchived || isSavedAtSleep || !hasRun {
		return
	}
	p := Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: "isonomia snapshot " + r.Service}
	var why string
	switch due, scheduled := snapshots.NextSnapshot(e.s, *r); {
	case e.countMembers() < wanted:
		why = tooFewNodesMessage
		p.Hint = membersHint
	case snapshots.SnapshotInterval(e.s, r.System, r.Service) == 0:
		why = "only snapshots are copied to other nodes, and no snapshot is scheduled; set every to an interval such as 1h"
	case !scheduled:
		why = "the service gets no scheduled snapshot while it is stopped"
	case e.seen.Now.Sub(r.At) < snapshotCopyGracePeriod || due.Before(e.seen.Now): // snapshotScheduleProblem reports an overdue snapshot
		return
	default:
		why = "the service's first snapshot is due at " + due.UTC().Format("2006-01-02 15:04 UTC")
		p.Severity = Info
	}
	if e.wasAlwaysSingleNodeCluster() {
		p.Severity = Info
	}
	p.Message = withReason(fmt.Sprintf("%s has 1 of %d copies of its data", r.Service, wanted), why)
	e.addProblem(p)
}

// checkHourlySecondCopy reports a service whose default second copy, an hourly snapshot on another manager node, is missing or out of date.
func (e *problemChecker) checkHourlySecondCopy(r *state.Instance) {
	if !e.s.PolicyOf(r.CustodyKey()).SecondCopy || r.Phase != state.Active || e.s.Nodes.At(r.Node).Down || !e.hasOtherManager(r.Node) {
		return
	}
	why := "no other manager node has enough free disk space. " + timelines.RemedyForObstacle(e.s, r.InstanceSpec, budget.NoRoom)
	if id := snapshots.SecondHolder(e.s, r.System, r.Service); id != "" {
		newest, exists := e.newestOwnSnapshot(r.CustodyKey())
		if !exists || state.HeldByOther(e.s, newest, r.Node) || e.s.Nodes.At(id).Down || !e.isSnapshotCopyOverdue(r, newest, 2) {
			return
		}
		why = e.s.NodeName(id) + " has not fetched the newest snapshot"
	}
	e.addProblem(Problem{Code: CopiesMissing, System: r.System, Service: r.Service, Hint: "isonomia df",
		Message: withReason(r.Service+" gets no new second copy of its data on another node", why)})
}

func (e *problemChecker) hasOtherManager(node string) bool {
	for id, n := range e.s.Nodes.All() {
		if id != node && snapshots.MayHoldSecondCopies(n) {
			return true
		}
	}
	return false
}

func (e *problemChecker) newestOwnSnapshot(component string) (state.Snapshot, bool) {
	return e.s.NewestOwn(component, func(state.Snapshot) bool { return true })
}

// countCopiesBySnapshot counts the copies of each of a component's snapshots, by generation. Nodes that are down count, because their disks may be
// intact and they are reported separately. Backups do not count, because the copies setting is about nodes.
func (e *problemChecker) countCopiesBySnapshot(component string) map[uint64]int {
	count := map[uint64]int{}
	for _, x := range e.s.Copies(component) {
		isKept := x.Remote != "" || e.s.IsMember(x.Node) && !e.s.Nodes.At(x.Node).Left
		if x.Kind == state.CopySnapshot && isKept {
			count[x.Snapshot.Generation]++
		}
	}
	return count
}

// isSnapshotCopyOverdue reports whether copying has been behind for too long. It considers all snapshots since the last one with enough copies, because with
// frequent snapshots the newest is always recent.
func (e *problemChecker) isSnapshotCopyOverdue(r *state.Instance, newest state.Snapshot, wanted int) bool {
	since := newest.At
	copies := e.countCopiesBySnapshot(r.CustodyKey())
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
	if wasKept := safe.Generation > 0; wasKept && newest.Generation-safe.Generation >= missedCopiesThreshold {
		since = safe.At
	} else if !wasKept && newest.Kind() == state.SnapshotRoutine { // the earlier snapshots of this chain (base backup plus WAL) were deleted, so count from the chain's start
		since = newest.Archive.From
	}
	in, _ := e.s.Intent(r.System, e.s.Systems.At(r.System).Intent) // also count from the latest deployment, which may have raised the number of copies
	patience := snapshotCopyGracePeriod + time.Duration(newest.Size/minCopyBytesPerSecond)*time.Second
	return min(e.seen.Now.Sub(since), e.seen.Now.Sub(in.At)) > patience
}

// missingSnapshotCopyReasons returns, for each member that could store the snapshot but does not, the reason why.
func (e *problemChecker) missingSnapshotCopyReasons(snap state.Snapshot) (gaps []shortfall) {
	trust := plan.TrustIn(config.ParseKnown, e.s)
	for id, n := range e.s.Nodes.All() {
		if n.Left || n.Removed || !n.Accepts(snap.System) || slices.Contains(snap.Holders, id) {
			continue
		}
		why := "has not fetched the snapshot"
		switch {
		case !trust.Allows(id, snap.CustodyKey(), plan.HoldCopy):
			why = "is a worker on which the service may not run"
		case n.Down:
			why = "is down"
		case n.Draining:
			why = "is drained"
		case n.Sick != "":
			why = "accepts no snapshots (" + n.Sick + ")"
		}
		gaps = append(gaps, shortfall{why: n.Name + " " + why, node: id})
	}
	return gaps
}

func (q causeFinder) causeOfMissingCopies(p Problem) *Problem {
	return firstProblem(q.s.ServiceInstances(p.System, p.Service), func(r state.Instance) *Problem {
		newest, _ := q.newestOwnSnapshot(r.CustodyKey())
		if !state.HeldByOther(q.s, newest, "") {
			return firstProblem(newest.Holders, q.findNodeDownProblem)
		}
		return causeOfShortfalls(q.missingSnapshotCopyReasons(newest), func(g shortfall) *Problem {
			return q.findProblem(problemKey{node: q.s.NodeName(g.node)}, NodeDown, NodeUnreachable, NodeSick)
		})
	})
}
