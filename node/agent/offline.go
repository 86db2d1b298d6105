package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// offlineAfter is how long a starting agent waits for a quorum before it starts services from its journal. An election takes a second;
// machines that boot together need some more.
const offlineAfter = 15 * time.Second

// startOffline starts the journal's services that need no lease and are not running. It is repeated until there is a quorum.
func (a *Agent) startOffline(ctx context.Context, first bool) {
	s, err := a.cfg.Journal()
	if err != nil {
		if first && !errors.Is(err, fs.ErrNotExist) {
			a.cfg.Log.Warn("starting without a quorum", "err", err)
		}
		return
	}
	if first {
		a.cfg.Log.Warn("no quorum is reached: starting the services that need none, from the journal", "index", s.Index)
		a.cfg.Emit(api.Event{Kind: "offline",
			Message: fmt.Sprintf("no quorum was reached for %v: services that need no lease are started as they were at entry %d", offlineAfter, s.Index)})
	}
	a.observe(ctx, s)
	for _, st := range reconcile.Offline(s, a.cfg.Node, a.own.forNext(s, a.lease.held()), time.Now()) {
		if a.own.reserve(st.Key(), st.Kind) {
			a.start(ctx, s, st, 0)
		}
	}
}
