package snapshots

import (
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The first snapshot for a backup is taken this long after the service or the remote was added. If the snapshot interrupts a program, the delay is
// longer, so that the operator has time to change the model.
const (
	firstBackupSnapshotDelay       = 30 * time.Second
	firstInterruptingSnapshotDelay = 10 * time.Minute
)

func isBackedUpWithItsServer(s *state.State, system, service string) bool {
	for component := range s.Custody.Refs(system + "/" + service + "/") {
		if BackedUpIn(s, component) != component {
			return true
		}
	}
	return false
}

// BackedUpSince returns when the oldest writable backup remote was added. ok is false if the service is not backed up.
func BackedUpSince(s *state.State, system, service string) (since time.Time, ok bool) {
	for _, r := range s.Remotes.Refs("") {
		if r.Writable() && (!ok || r.Since.Before(since)) {
			since, ok = r.Since, true
		}
	}
	return since, ok && !s.Policy(system, service).NotOffsite
}

// NextSnapshot returns when the next scheduled snapshot of an instance's data is due. None is scheduled if the instance cannot have written since the
// last one.
func NextSnapshot(s *state.State, r state.Instance) (due time.Time, scheduled bool) {
	if !r.Managed || r.Obsolete || types.Of(r.Spec.Type).Archives && r.Phase == state.Active { // BaseBackupDue schedules servers that archive their WAL.
		return time.Time{}, false
	}
	every := SnapshotInterval(s, r.System, r.Service)
	if every == 0 || s.Custody.At(r.CustodyKey()).Node != r.Node {
		return time.Time{}, false
	}
	last, ok := s.NewestSnapshot(r.CustodyKey(), nil)
	if !ok {
		last.At = r.At
	}
	due = last.At.Add(every)
	since, backedUp := BackedUpSince(s, r.System, r.Service)
	if backedUp {
		notice := firstBackupSnapshotDelay
		if !r.CopiesLive() {
			notice = firstInterruptingSnapshotDelay
		}
		if first := r.At.Add(notice); !ok && first.Before(due) {
			due = first
		}
		if s.Policy(r.System, r.Service).Every == 0 {
			due = query.LaterTime(due, since.Add(notice))
		}
	}
	if soon := r.At.Add(firstSecondCopyDelay); ok && soon.Before(due) && needsGroupSnapshotAfterMove(s, r, last) {
		due = soon
	}
	if first, awaited := firstSecondCopyDue(s, r); awaited && first.Before(due) {
		due = first
	}
	if strings.HasPrefix(r.Spec.Timeline, query.ConvertedTimelinePrefix) && last.Timeline != r.Spec.Timeline && !last.At.After(r.At) { // The data has just lost its replicas, so take a snapshot at once.
		due = r.At
	}
	ended := r.Phase == state.Sleeping || backedUp && state.RestsWithData(s, r)
	return due, r.Phase == state.Active || ended && (!ok || last.At.Before(r.At))
}

// SnapshotIsDue reports whether a time from NextSnapshot has come. A time so far ahead that a clock must have been wrong also counts as due, because
// snapshots would otherwise stop until then.
func SnapshotIsDue(due time.Time, every time.Duration, now time.Time) bool {
	return !now.Before(due) || due.Sub(now) > every+time.Minute
}
