package agent

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Routes keeps the names, routes and closed ports of a node in line with the State by which its agent acts.
type Routes interface {
	// Follow has a State put into force. ill has the keys of the instances whose health check fails.
	Follow(ctx context.Context, s *state.State, ill map[string]string)
	// Await returns when that is done.
	Await(ctx context.Context, s *state.State)
}

// renewalListener is a Routes that wants to know when the keeper runs another program, which may understand more of the routes.
type renewalListener interface{ KeeperRenewed() }

func (a *Agent) followRoutes(ctx context.Context, s *state.State) {
	if a.cfg.Routes != nil {
		ill, _ := a.own.conditions()
		a.cfg.Routes.Follow(ctx, s, ill)
	}
}

// awaitRoutes holds a step back until an instance that starts would reach its dependencies, and no route leads to one that stops.
func (a *Agent) awaitRoutes(ctx context.Context, s *state.State, st reconcile.Step, claim uint64) {
	if claim != 0 && (st.Kind == reconcile.StepStop || st.Kind == reconcile.StepSave) && leavesClients(s, s.Instances.At(st.Instance)) {
		brief, cancel := context.WithTimeout(ctx, claimDelay)
		defer cancel()
		awaitClaim(brief, a.cfg.Replica, claim) // s is from before it
		s = a.cfg.Replica.State()
		a.followRoutes(ctx, s)
	}
	switch st.Kind {
	case reconcile.StepStart, reconcile.StepRepair, reconcile.StepReload, reconcile.StepArm, reconcile.StepStop, reconcile.StepSave:
		if a.cfg.Routes != nil {
			a.cfg.Routes.Await(ctx, s)
		}
	}
}

// claimDelay is how long a stop waits for its accepted claim to arrive in this node's State.
const claimDelay = 5 * time.Second

// leavesClients reports whether the clients of an instance may have to go to another node. Its address would hold them in vain.
func leavesClients(s *state.State, r state.Instance) bool {
	return len(r.Spec.Ports) > 0 && slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(other state.Instance) bool { return other.Node != r.Node })
}
