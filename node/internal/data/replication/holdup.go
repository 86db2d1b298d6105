package replication

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// holdupPatience is how long transient errors may keep a replica from streaming before they are its problem.
const holdupPatience = 30 * time.Second

// holdup is a series of transient errors, between which the replica has made no progress.
type holdup struct {
	since   time.Time
	problem string // "" until it has lasted
}

// noteHoldup takes the transient error of a pass.
func (l *loop) noteHoldup(h *holdup, s *state.State, err error) {
	if l.cfg.Offline() || !reconcile.ShouldCatchUp(s, l.component, l.cfg.Node) {
		*h = holdup{}
		return
	}
	h.since = cmp.Or(h.since, time.Now())
	if time.Since(h.since) > holdupPatience {
		h.problem = l.complaint(h.problem, err)
	}
}
