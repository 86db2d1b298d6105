package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file compares the holders of a service's newest snapshot with the copies that its model asks for.

const (
	// A copy may take copyGrace, and the time for its bytes at slowCopy a second.
	copyGrace = time.Minute
	slowCopy  = 5 << 20
	// missedCopies is how many snapshots in a row show that copying fails, although none is kept for long.
	missedCopies = 5
)

func (e *examination) checkHolders(r *state.Instance) {
	wanted := e.s.PolicyOf(r.CustodyKey()).Copies
	if wanted < 2 {
		return
	}
	newest, exists := e.newestOwn(r.CustodyKey())
	has := e.copiesOf(newest)
	if !exists || has >= wanted {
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
		why = "the cluster has too few nodes; add one, or lower copies"
	}
	if neverHadMore := e.members() == 1 && e.s.Removed.Len() == 0; neverHadMore {
		p.Severity = Info
	}
	p.Message = withReason(fmt.Sprintf("the newest snapshot of %s has %d of %d copies", r.Service, has, wanted), why)
	e.add(p)
}

func (e *examination) newestOwn(component string) (state.Snapshot, bool) {
	return e.s.NewestOwn(component, func(state.Snapshot) bool { return true })
}

// copiesOf also counts holders that are down: their disks may be sound, and they have a problem of their own.
func (e *examination) copiesOf(snap state.Snapshot) (count int) {
	for _, id := range snap.Holders {
		if e.s.IsMember(id) && !e.s.Nodes.At(id).Left {
			count++
		}
	}
	if snap.Remote != "" {
		count++
	}
	return count
}

// isCopyOverdue goes by all snapshots since the last one with enough copies. With a short schedule, the newest is always young.
func (e *examination) isCopyOverdue(r *state.Instance, newest state.Snapshot, wanted int) bool {
	since := newest.At
	var safe state.Snapshot
	for _, snap := range slices.Backward(e.s.ComponentSnapshots(r.CustodyKey())) {
		if !snap.Kind().ServesTakeOver() {
			continue
		}
		if e.copiesOf(snap) >= wanted {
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
		if n.Left || n.Removed || slices.Contains(snap.Holders, id) {
			continue
		}
		why := "has not fetched it"
		switch {
		case n.Down:
			why = "is down"
		case n.Draining:
			why = "is drained"
		case n.Sick != "":
			why = "takes none (" + n.Sick + ")"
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
