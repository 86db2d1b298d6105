package agent

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Routes keeps a node's service names, routes and port access rules consistent with the State on which its agent acts.
type Routes interface {
	// Follow starts applying the routes of a State. ill has the keys of the instances whose health check fails.
	Follow(ctx context.Context, s *state.State, ill map[string]string)
	// Await waits until the routes of a State are in effect.
	Await(ctx context.Context, s *state.State)
}

// keeperUpgradeListener is a Routes that is told when the keeper (process supervisor) was upgraded, since it may then support more routes.
type keeperUpgradeListener interface{ KeeperRenewed() }

func (a *Agent) updateRoutes(ctx context.Context, s *state.State) {
	if a.cfg.Routes != nil {
		ill, _ := a.own.conditions()
		a.cfg.Routes.Follow(ctx, s, ill)
	}
}

// awaitRoutes delays a step until a starting instance can reach its dependencies, and no route leads to a stopping instance.
func (a *Agent) awaitRoutes(ctx context.Context, s *state.State, st reconcile.Step, claim uint64) {
	if claim != 0 && (st.Kind == reconcile.StepStop || st.Kind == reconcile.StepSave) && mayRedirectClients(s, s.Instances.At(st.Instance)) {
		brief, cancel := context.WithTimeout(ctx, claimReplicationTimeout)
		defer cancel()
		awaitClaim(brief, a.cfg.Replica, claim) // read State again, because s is older than the step's claim on the instance
		s = a.cfg.Replica.State()
		a.updateRoutes(ctx, s)
	}
	switch st.Kind {
	case reconcile.StepStart, reconcile.StepRepair, reconcile.StepReload, reconcile.StepArm, reconcile.StepStop, reconcile.StepSave:
		if a.cfg.Routes != nil {
			a.cfg.Routes.Await(ctx, s)
		}
	}
}

const claimReplicationTimeout = 5 * time.Second

// mayRedirectClients reports whether an instance's clients may have to switch to another node. Waiting at its local address would not help them.
func mayRedirectClients(s *state.State, r state.Instance) bool {
	return len(r.Spec.Ports) > 0 && slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(other state.Instance) bool { return other.Node != r.Node })
}
