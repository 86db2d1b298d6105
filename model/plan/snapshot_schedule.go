package plan

import (
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The first snapshot for a backup is taken so long after the service or the remote is there. Where it interrupts a
// program, the operator gets time to change the model.
const (
	backupNotice       = 30 * time.Second
	interruptionNotice = 10 * time.Minute
)

func backedUpInCarrier(s *state.State, system, service string) bool {
	for component := range s.Custody.Refs(system + "/" + service + "/") {
		if BackedUpIn(s, component) != component {
			return true
		}
	}
	return false
}

// backedUpSince returns since when a remote takes a service's snapshots.
func backedUpSince(s *state.State, system, service string) (since time.Time, ok bool) {
	for _, r := range s.Remotes.Refs("") {
		if r.Writable() && (!ok || r.Since.Before(since)) {
			since, ok = r.Since, true
		}
	}
	return since, ok && !s.Policy(system, service).NotOffsite
}

// NextSnapshot returns when the schedule asks for a snapshot of an instance's state. It asks for none while the instance
// cannot have written since the last one.
func NextSnapshot(s *state.State, r state.Instance) (due time.Time, scheduled bool) {
	if !r.Managed || r.Obsolete || types.Of(r.Spec.Type).Archives && r.Phase == state.Active { // see BaseBackupDue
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
	since, backedUp := backedUpSince(s, r.System, r.Service)
	if backedUp {
		notice := backupNotice
		if !r.CopiesLive() {
			notice = interruptionNotice
		}
		if first := r.At.Add(notice); !ok && first.Before(due) {
			due = first
		}
		if s.Policy(r.System, r.Service).Every == 0 {
			due = later(due, since.Add(notice))
		}
	}
	if soon := r.At.Add(firstCopyAfter); ok && soon.Before(due) && hasMovedOutOfCut(s, r, last) {
		due = soon
	}
	if first, awaited := firstCopyDue(s, r); awaited && first.Before(due) {
		due = first
	}
	if strings.HasPrefix(r.Spec.Timeline, convertedTimeline) && last.Timeline != r.Spec.Timeline && !last.At.After(r.At) { // it has lost its replicas
		due = r.At
	}
	ended := r.Phase == state.Sleeping || backedUp && state.RestsWithData(s, r)
	return due, r.Phase == state.Active || ended && (!ok || last.At.Before(r.At))
}

// SnapshotIsDue reports whether a time of NextSnapshot has come. So has one that only a wrong clock can have given:
// otherwise the schedule would rest until then.
func SnapshotIsDue(due time.Time, every time.Duration, now time.Time) bool {
	return !now.Before(due) || due.Sub(now) > every+time.Minute
}
