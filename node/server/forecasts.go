package server

import (
	"context"
	"maps"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// snapshotForecastTimeout is slightly longer than the time that a node spends scanning files for a forecast.
const snapshotForecastTimeout = 5 * time.Second

// forecastSnapshots warns about the snapshots before an update that will be skipped, or will be costly. A node that does not answer yields no
// warning; the deployment then warns when it takes the snapshot.
func (n *deploys) forecastSnapshots(ctx context.Context, s *state.State, u *change) (warnings []string) {
	then, stores := u.plan.StoresBeforeUpdate(s, u.draft)
	asked := map[string]map[string]budget.Allowance{}
	for _, r := range stores {
		if asked[r.Node] == nil {
			asked[r.Node] = map[string]budget.Allowance{}
		}
		asked[r.Node][r.Key] = plan.AllowanceBeforeUpdate(then, r.InstanceSpec)
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotForecastTimeout)
	defer cancel()
	forecasts := map[string]budget.Forecast{}
	for _, a := range peer.Each(state.SortedKeys(asked), func(id string) (map[string]budget.Forecast, error) {
		return rpc.On(ctx, callForecast, n.nodes, id, asked[id], n.snapshotCosts)
	}) {
		maps.Copy(forecasts, a.Value)
	}
	for _, r := range stores {
		if warning := plan.DescribeForecast(then, r.InstanceSpec, forecasts[r.Key]); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}
