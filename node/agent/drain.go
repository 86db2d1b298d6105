package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// shortDrain is how long an instance may finish its requests while no other instance serves.
const shortDrain = 250 * time.Millisecond

// drain precedes every planned stop. Clients are led to the instance again after resume.
func (a *Agent) drain(ctx context.Context, r state.Instance) (resume func()) {
	if !r.Spec.Floating {
		return func() {}
	}
	a.addresses.drain(ctx, a.cfg.Replica.State(), r)
	return func() { a.addresses.stopped(r.Key); a.wake() }
}

// drain routes new connections away from an instance that is about to stop, and waits up to Update.Drain for open ones to end. It waits
// only shortDrain if the instance is unhealthy, or if new connections have no other instance to go to, unless an ingress needs more.
func (a *addresses) drain(ctx context.Context, s *state.State, r state.Instance) {
	a.holdBack(ctx, s, r)
	start, _ := a.own.startOf(r.Key)
	if start == "" || r.Update == nil {
		return
	}
	patience := r.Update.Drain
	if ill, _ := a.own.conditions(); ill[r.Key] != "" || !a.othersServe(r) {
		patience = max(min(patience, shortDrain), routing.IngressDrain(s, r))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for pause := 10 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, 250*time.Millisecond) {
		if n, err := a.keeper.Connections(ctx, start); err != nil || n == 0 {
			return
		}
		wait.For(ctx, pause)
	}
}

// holdBack leads new connections away from an instance, until stopped is called.
func (a *addresses) holdBack(ctx context.Context, s *state.State, r state.Instance) {
	a.mu.Lock()
	a.away[r.Key] = struct{}{}
	a.mu.Unlock()
	a.arrangeOf(ctx, s, r)
}

// othersServe reports whether another instance gets the connections of all of r's addresses.
func (a *addresses) othersServe(r state.Instance) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, port := range r.Spec.Ports {
		if len(a.set[port].Targets) == 0 {
			return false
		}
	}
	return true
}

// stopped forgets an instance that drain or holdBack was called for.
func (a *addresses) stopped(inst string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.away, inst)
}
