package agent

import (
	"context"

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

func (a *Agent) followRoutes(ctx context.Context, s *state.State) {
	if a.cfg.Routes != nil {
		ill, _ := a.own.conditions()
		a.cfg.Routes.Follow(ctx, s, ill)
	}
}

// awaitRoutes holds a step back until an instance that starts would reach its dependencies, and no route leads to one that stops.
func (a *Agent) awaitRoutes(ctx context.Context, s *state.State, st reconcile.Step) {
	switch st.Kind {
	case reconcile.StepStart, reconcile.StepRepair, reconcile.StepArm, reconcile.StepStop, reconcile.StepSave:
		if a.cfg.Routes != nil {
			a.cfg.Routes.Await(ctx, s)
		}
	}
}
