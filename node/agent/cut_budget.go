package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/data/forecast"
)

// This file keeps the stores out of a cut whose share in its pause would be too long.

// forecastLasts is how long the files are assumed to stay as a forecast has found them.
const forecastLasts = 5 * time.Second

// allowanceIn returns what the snapshot of one store may cost.
func allowanceIn(s *state.State, q rpc.CutRequest, r state.Instance, why string) budget.Allowance {
	switch {
	case q.Before > 0:
		return plan.AllowanceBeforeUpdate(s, r.InstanceSpec)
	case why == plan.WhySecondCopy:
		return budget.DefaultCopy()
	}
	return budget.RequiredSnapshot()
}

// withinAllowance runs the warm copy of a store, unless its freeze cannot succeed or an update would wait too long.
func (c *nodeCut) withinAllowance(ctx context.Context, s *state.State, x *cutStore, work func(context.Context) error) error {
	a := c.agent
	_, freezes := a.FrozenForSnapshot(s, x.instance)
	switch {
	case plan.IsArchiving(x.instance):
	case c.request.Before > 0:
		return a.withinAllowance(ctx, s, x.instance, c.request.Before, work)
	case c.request.Every == 0 && x.part.Wanted: // a person may have removed the cause
		a.forecasts.Forget(x.instance.CustodyKey())
	case freezes && x.instance.Phase == state.Active:
		if err := a.checkBeforeCopy(ctx, s, x.instance, x.allowed); err != nil {
			return x.failure(err)
		}
	}
	return work(ctx)
}

// limitPause leaves out each store that would be captured too late, after those that need less time.
func (c *nodeCut) limitPause(ctx context.Context) {
	frozen := c.by(byFreeze)
	for _, x := range frozen {
		if time.Since(x.foreseen) > forecastLasts {
			x.forecast, _ = c.agent.forecastPause(ctx, c.agent.cfg.Replica.State(), x.instance, x.dumped.Snapshot)
		}
	}
	slices.SortStableFunc(frozen, shortestFirst)
	var before time.Duration
	for _, x := range frozen {
		withOthers := x.forecast
		withOthers.Walk += before
		if x.err = x.failure(forecast.Judge(x.allowed, withOthers)); x.err == nil {
			before = withOthers.Pause()
		}
	}
}

func shortestFirst(x, y *cutStore) int {
	return cmp.Or(cmp.Compare(x.forecast.Pause(), y.forecast.Pause()), cmp.Compare(x.dumped.Snapshot.Size, y.dumped.Snapshot.Size))
}
