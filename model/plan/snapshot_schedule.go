package plan

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// NextSnapshot returns when the schedule asks for a snapshot of an instance's state. It asks for none while the instance
// cannot have written since the last one.
func NextSnapshot(s *state.State, r state.Instance) (due time.Time, scheduled bool) {
	if !r.Managed || r.Obsolete {
		return time.Time{}, false
	}
	every := s.Policy(r.System, r.Service).Every
	if every == 0 || s.Custody.At(r.CustodyKey()).Node != r.Node {
		return time.Time{}, false
	}
	last, ok := s.NewestSnapshot(r.CustodyKey(), nil)
	if !ok {
		last.At = r.At
	}
	return last.At.Add(every), r.Phase == state.Active || r.Phase == state.Sleeping && (!ok || last.At.Before(r.At))
}

// SnapshotIsDue reports whether a time of NextSnapshot has come. So has one that only a wrong clock can have given:
// otherwise the schedule would rest until then.
func SnapshotIsDue(due time.Time, every time.Duration, now time.Time) bool {
	return !now.Before(due) || due.Sub(now) > every+time.Minute
}
