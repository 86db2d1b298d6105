package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// minRestoreDrillLateness is the least delay before a restore drill counts as overdue. It leaves time for the drills of other services.
const minRestoreDrillLateness = 10 * time.Minute

func (e *problemChecker) checkRestoreDrills(r state.InstanceSpec) {
	record, every := e.s.Drills.At(r.CustodyKey()), e.s.Policy(r.System, r.Service).Drill
	add := func(p Problem) {
		p.System, p.Service = r.System, r.Service
		e.addProblem(p)
	}
	from := func(remote string, code Code, since time.Time, what, reason string) {
		add(Problem{Code: code, Subject: remote, Since: since, Hint: "isonomia drill " + r.Service + " --remote " + remote,
			Message: withReason(fmt.Sprintf("the restore drill of %s from remote %s %s", r.Service, remote, what), reason)})
	}
	if shrink := drills.Shrink(record); shrink != "" && drills.ReportsShrink(e.s, r.CustodyKey()) {
		add(Problem{Code: DataShrunk, Message: withReason("the data of "+r.Service+" has shrunk between restore drills", shrink) + e.describeLastGoodBackup(record) + "; if the data was deleted on purpose, accept the smaller size",
			Hint: "isonomia drill " + r.Service + " --accept-shrink"})
	}
	for name, at := range record.Remotes {
		if at.Judged.Verdict == state.DrillFailed && e.s.Remotes.Has(name) {
			from(name, DrillFailed, at.Judged.At, "failed", at.Judged.Reason)
		}
	}
	scheduled := drills.ScheduledDrills(e.s, r, e.seen.Now)
	if every > 0 && len(scheduled) == 0 {
		add(Problem{Code: DrillUntried, Message: "the restore drill of " + r.Service + " could not be tried: the service is not backed up to any remote", Hint: "isonomia backup status"})
	}
	for _, d := range scheduled {
		last := record.Remotes[d.Remote].Last
		switch late := e.seen.Now.Sub(d.Due) - last.Took; {
		case last.Verdict == state.DrillUntried:
			from(d.Remote, DrillUntried, last.At, "could not be tried", last.Reason)
		case late > min(max(every, minRestoreDrillLateness), maxSnapshotLateness):
			from(d.Remote, DrillOverdue, d.Due, "is overdue", e.restoreDrillDelayReason(d))
		}
	}
}

func (e *problemChecker) describeLastGoodBackup(record state.Drills) string {
	last, ok := record.LastPassed()
	for name := range e.s.Remotes.All() {
		if ok && record.Remotes[name].Passed == last {
			return fmt.Sprintf("; restore --remote %s --from-backup %s restores the last backup that passed a drill", name, last.Backup)
		}
	}
	return ""
}

func (e *problemChecker) restoreDrillDelayReason(d drills.ScheduledDrill) string {
	if !d.HasCopy(e.s) {
		return "the remote has no backup of the service yet"
	}
	for _, other := range e.s.Drills.All() {
		if other.Begun.Attempts > 0 {
			return "a restore drill has been running since " + other.Begun.At.Format(time.RFC3339)
		}
	}
	return ""
}
