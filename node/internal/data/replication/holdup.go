package replication

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// stallReportDelay is how long transient errors may keep a replica from streaming before they are reported as the replica's problem.
const stallReportDelay = 30 * time.Second

// errorStreak is a series of transient errors during which the replica has made no progress.
type errorStreak struct {
	since   time.Time
	problem string // empty until the errors have lasted for stallReportDelay
}

// recordTransientError adds an error to the streak, and turns it into a reported problem once the streak has lasted long enough.
func (l *controlLoop) recordTransientError(h *errorStreak, s *state.State, err error) {
	if l.cfg.Offline() || !reconcile.ShouldCatchUp(s, l.component, l.cfg.Node) {
		*h = errorStreak{}
		return
	}
	h.since = cmp.Or(h.since, time.Now())
	if time.Since(h.since) > stallReportDelay {
		h.problem = l.stableProblemText(h.problem, err)
	}
}
