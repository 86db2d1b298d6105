package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// keepEvery is how often a node looks which snapshots it should take or hold.
const keepEvery = 5 * time.Second

// A look after a new snapshot waits for those that are taken with it, and the longer the more it has to read.
const (
	gatherSnapshots = 500 * time.Millisecond
	perSnapshot     = 2 * time.Millisecond
)

// keepSnapshots holds copies of what this node should hold.
func (a *Agent) keepSnapshots(ctx context.Context) {
	t := time.NewTicker(keepEvery)
	defer t.Stop()
	verified := false    // VerifyHeld has succeeded
	settled := uint64(0) // index of the last State in which no copy was missing
	warned := ""         // the last error that was logged: a node that is down gives the same one for hours
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	for s := a.cfg.Replica.State(); ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-changed: // until a new snapshot has its copy, it dies with its node
			if a.cfg.Replica.State().Counters == s.Counters { // they number the snapshots
				continue
			}
			wait.For(ctx, min(gatherSnapshots+time.Duration(s.Snapshots.Len())*perSnapshot, keepEvery))
		}
		s = a.cfg.Replica.State()
		a.Logins.settle(ctx, s)
		if sent := a.instances.sentAway.Swap(false); sent || !verified || a.Catalogue.hasLostAwaitedSnapshot(ctx, s) {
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
			a.cfg.Log.Warn("cannot store this node's copies of snapshots", "err", err)
		}
	}
}

// eachManaged visits this node's instances with managed state in rounds until ctx ends, each with the newest State.
func (a *Agent) eachManaged(ctx context.Context, visit func(*state.State, state.Instance)) {
	for range wait.Ticks(ctx, keepEvery) {
		for key, listed := range a.cfg.Replica.State().Instances.Refs(a.cfg.Node + "/") {
			if s := a.cfg.Replica.State(); listed.Managed && ctx.Err() == nil && s.Instances.Has(key) {
				visit(s, s.Instances.At(key))
			}
		}
	}
}
