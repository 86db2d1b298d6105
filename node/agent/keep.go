package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// keepEvery is how often a node looks which snapshots it should take or hold.
const keepEvery = 5 * time.Second

// keepSnapshots takes the snapshots that are due here and holds copies of what this node should hold.
func (a *Agent) keepSnapshots(ctx context.Context) {
	t := time.NewTicker(keepEvery)
	defer t.Stop()
	verified := false    // VerifyHeld has succeeded
	settled := uint64(0) // index of the last State in which no copy was missing
	again := map[string]time.Time{}
	warned := "" // the last error that was logged: a node that is down gives the same one for hours
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		s := a.cfg.Replica.State()
		a.Logins.settle(ctx, s)
		if sent := a.instances.sentAway.Swap(false); sent || !verified {
			verified = a.Catalogue.verifyHeld(ctx, !sent) == nil
		}
		if s.Policies.Len() == 0 && s.Snapshots.Len() == 0 {
			continue
		}
		a.takeDue(ctx, s, again)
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

// retryAfter is the pause after a failed scheduled snapshot, unless the schedule's interval is shorter.
const retryAfter = 5 * time.Minute

// takeDue takes the snapshots of the services here that a schedule asks for. again says when to try failed ones again.
func (a *Agent) takeDue(ctx context.Context, s *state.State, again map[string]time.Time) {
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		every := s.Policies.At(r.System + "/" + r.Service).Every
		if !r.Managed || r.Obsolete || s.Custody.At(r.CustodyKey()).Node != a.cfg.Node || !hasNews(s, r) || every == 0 || time.Since(lastTaken(s, r)) < every || time.Now().Before(again[r.Key]) {
			continue
		}
		if _, err := a.TakeSnapshot(ctx, r, "every "+every.String()); err != nil && ctx.Err() == nil {
			again[r.Key] = time.Now().Add(min(every, retryAfter))
			a.cfg.Log.Warn("snapshot by schedule", "service", r.Service, "err", err)
			a.cfg.emit("state-failed", r.InstanceSpec, "snapshot by schedule: %v", err)
		}
	}
}

// hasNews reports whether an instance may have written to its state since the newest snapshot: it is active, or has been.
func hasNews(s *state.State, r state.Instance) bool {
	snap, ok := s.NewestSnapshot(r.CustodyKey(), nil)
	return r.Phase == state.Active || r.Phase == state.Sleeping && (!ok || snap.At.Before(r.At))
}

// lastTaken returns when the newest snapshot of an instance's state was taken, or else when the instance became active.
func lastTaken(s *state.State, r state.Instance) time.Time {
	if snap, ok := s.NewestSnapshot(r.CustodyKey(), nil); ok {
		return snap.At
	}
	return r.At
}
