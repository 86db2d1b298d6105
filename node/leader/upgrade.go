package leader

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
)

// upgradeOutdatedState returns when State is no longer outdated, or ctx has ended. No other decision is valid before that.
func (l *Leader) upgradeOutdatedState(ctx context.Context, w *watchman) {
	changed, stop := l.cfg.Replica.Watch()
	defer stop()
	for s := l.cfg.Replica.State(); s.IsOutdated() && ctx.Err() == nil; s = l.cfg.Replica.State() {
		cmds, wake := reconcile.Upgrade(s, w.view(), time.Now())
		if len(cmds) == 0 {
			wait.Until(ctx, wake, changed, w.changed)
		} else if l.propose(ctx, cmds) != "" {
			wait.For(ctx, refusedPause)
		}
	}
}
