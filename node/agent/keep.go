package agent

import (
	"context"
	"time"
)

// keepEvery is how often a node looks which snapshots it should take or hold.
const keepEvery = 5 * time.Second

// keepSnapshots holds copies of what this node should hold.
func (a *Agent) keepSnapshots(ctx context.Context) {
	t := time.NewTicker(keepEvery)
	defer t.Stop()
	verified := false    // VerifyHeld has succeeded
	settled := uint64(0) // index of the last State in which no copy was missing
	warned := ""         // the last error that was logged: a node that is down gives the same one for hours
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		s := a.cfg.Replica.State()
		a.Logins.settle(ctx, s)
		if sent := a.instances.sentAway.Swap(false); sent || !verified || a.Catalogue.lacksAwaited(ctx, s) {
			verified = a.Catalogue.verifyHeld(ctx, !sent) == nil
		}
		if s.Policies.Len() == 0 && s.Snapshots.Len() == 0 {
			continue
		}
		a.freeStored(ctx, s)
		if s.Index == settled {
			continue
		}
		held, err := a.Catalogue.holdCopies(ctx, s)
		switch {
		case err == nil && held == 0:
			settled, warned = s.Index, ""
		case err != nil && ctx.Err() == nil && err.Error() != warned:
			warned = err.Error()
			a.cfg.Log.Warn("holding copies of snapshots", "err", err)
		}
	}
}
