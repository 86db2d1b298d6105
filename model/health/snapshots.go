package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A scheduled snapshot is overdue when it is late by its own interval, but by at least minSnapshotLateness and at most maxSnapshotLateness.
const (
	minSnapshotLateness = 30 * time.Second
	maxSnapshotLateness = 3 * time.Hour
)

func (e *problemChecker) checkSnapshots(r *state.Instance) {
	if !r.HasSnapshots() || r.Obsolete {
		return
	}
	e.checkRestoreDrills(r.InstanceSpec)
	e.checkSnapshotCopies(r)
	for _, p := range []Problem{e.snapshotScheduleProblem(*r), e.snapshotVerificationProblem(*r), e.walArchiveProblem(*r)} {
		if p.Code != "" {
			p.System, p.Service, p.Node = r.System, r.Service, e.s.NodeName(r.Node)
			e.addProblem(p)
		}
	}
}

func (e *problemChecker) snapshotScheduleProblem(r state.Instance) Problem {
	due, scheduled := snapshots.NextSnapshot(e.s, r)
	if !scheduled {
		return Problem{}
	}
	p := Problem{Since: due, Hint: "isonomia snapshot " + r.Service}
	every := snapshots.SnapshotInterval(e.s, r.System, r.Service)
	late := min(e.seen.Now.Sub(due), e.seen.Now.Sub(r.At)) // do not count time in which the instance was asleep or stopped
	if why := e.seen.Instances[r.Key].SnapshotFailure; why != "" {
		p.Code, p.Message = SnapshotFailing, withReason("the scheduled snapshots of "+r.Service+" fail", why)
	} else if late > min(max(every, minSnapshotLateness), maxSnapshotLateness) {
		p.Code, p.Message = SnapshotOverdue, "the scheduled snapshot of "+r.Service+" is overdue"
	}
	isUnasked := p.Code != "" && e.s.PolicyOf(r.CustodyKey()).Copies == 1 && snapshots.WhyScheduled(e.s, r, e.seen.Now) == snapshots.WhySecondCopy
	if isUnasked {
		p.Hint = "isonomia df" // do not suggest a manual snapshot: it would use up the disk space that the automatic hourly snapshot leaves free
	}
	return p
}

func (e *problemChecker) snapshotVerificationProblem(r state.Instance) Problem {
	// A bad snapshot stays a problem until a newer one is verified.
	snap, _ := e.s.NewestSnapshot(r.CustodyKey(), func(snap state.Snapshot) bool { return snap.Bad() || !snap.Proven.IsZero() })
	if !snap.Bad() {
		snap, _ = snapshots.LastJudged(e.s, r.CustodyKey())
	}
	v, name := snap.Verification, fmt.Sprintf("snapshot %d of %s", snap.Generation, r.Service)
	switch {
	case snap.Bad():
		return Problem{Code: SnapshotBad, Since: v.At, Message: withReason(name+" cannot be restored", v.Reason), Hint: "isonomia snapshots " + r.Service}
	case v.Verdict != state.VerdictUntried:
		return Problem{}
	case !snapshots.Verifiable(snap.Type):
		return Problem{Code: SnapshotUnverifiable, Message: withReason("the snapshots of "+r.Service+" are not verified by test restores", v.Reason), Hint: "isonomia snapshots " + r.Service}
	}
	p := Problem{Code: SnapshotUntried, Since: v.At, Message: withReason(name+" is not verified by a test restore", v.Reason), Hint: "isonomia check --restore"}
	if snap.SecondCopy {
		p.Severity = Info
	}
	return p
}

// walArchiveGapReportDuration is how long a gap in PostgreSQL's WAL archive is reported. The problem must expire, because lost WAL cannot be recovered.
const walArchiveGapReportDuration = 24 * time.Hour

func (e *problemChecker) walArchiveProblem(r state.Instance) Problem {
	if !types.Of(r.Spec.Type).Archives || r.Phase != state.Active {
		return Problem{}
	}
	if why := e.seen.Instances[r.Key].SnapshotFailure; why != "" {
		return Problem{Code: ArchiveStuck, Message: withReason("the archive of "+r.Service+" is stuck, so its write-ahead log (WAL) is not being saved", why), Hint: "isonomia snapshot " + r.Service}
	}
	snap, ok := e.s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Archive.GapSince.IsZero() })
	a := snap.Archive
	earlier, isBridged := snapshots.BridgedChain(e.s.ComponentSnapshots(r.CustodyKey()), a)
	if !ok || e.seen.Now.Sub(a.From) >= walArchiveGapReportDuration || isBridged && state.HeldByOther(e.s, earlier, "") {
		return Problem{}
	}
	message := fmt.Sprintf("%s cannot be restored to a time between %s and %s", r.Service, a.GapSince.UTC().Format(time.RFC3339), a.From.UTC().Format(time.RFC3339))
	if isBridged {
		message += " until " + e.s.NodeName(earlier.Node) + " is online again"
	}
	return Problem{Code: ArchiveGap, Since: a.From, Hint: "isonomia snapshots " + r.Service, Message: message}
}
