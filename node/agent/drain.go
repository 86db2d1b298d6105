package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// shortDrainTimeout is how long an instance may finish its requests while no other instance serves.
const shortDrainTimeout = 250 * time.Millisecond

// drainConnections lets an instance's connections finish before every planned stop. After resume is called, clients are routed to the instance again.
func (a *Agent) drainConnections(ctx context.Context, r state.Instance) (resume func()) {
	if !r.Spec.Floating {
		return func() {}
	}
	a.addresses.drainConnections(ctx, a.cfg.Replica.State(), r)
	return func() { a.addresses.resumeRoutingToInstance(r.Key); a.wake() }
}

// drainConnections routes new connections away from an instance that is about to stop, and waits up to Update.Drain for open ones to end. It waits
// only shortDrainTimeout if the instance is unhealthy, or if new connections have no other instance to go to, unless an ingress needs more.
func (a *addresses) drainConnections(ctx context.Context, s *state.State, r state.Instance) {
	a.divertConnections(ctx, s, r)
	start, _ := a.own.startOf(r.Key)
	if start == "" || r.Update == nil {
		return
	}
	patience := r.Update.Drain
	if ill, _ := a.own.conditions(); ill[r.Key] != "" || !a.hasOtherServingInstances(r) {
		patience = max(min(patience, shortDrainTimeout), routing.IngressDrain(s, r))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for pauses := (wait.Backoff{First: 10 * time.Millisecond, Most: 250 * time.Millisecond}); ctx.Err() == nil; {
		if n, err := a.keeper.Connections(ctx, start); err != nil || n == 0 {
			return
		}
		wait.For(ctx, pauses.Next())
	}
}

// divertConnections routes new connections away from an instance, until resumeRoutingToInstance is called.
func (a *addresses) divertConnections(ctx context.Context, s *state.State, r state.Instance) {
	a.mu.Lock()
	a.away[r.Key] = struct{}{}
	a.mu.Unlock()
	a.arrangeOf(ctx, s, r)
}

// hasOtherServingInstances reports whether each of r's addresses has another instance to take its connections.
func (a *addresses) hasOtherServingInstances(r state.Instance) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, port := range r.Spec.Ports {
		if len(a.set[port].Targets) == 0 {
			return false
		}
	}
	return true
}

// resumeRoutingToInstance undoes drainConnections or divertConnections, so that the instance may get connections again.
func (a *addresses) resumeRoutingToInstance(inst string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.away, inst)
}
