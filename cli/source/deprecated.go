package source

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Planner asks a node for a plan.
//
// Deprecated: Call api.Client.Plan.
type Planner func(context.Context, api.PlanRequest) (api.Plan, error)

// PlanEarly does nothing: it returns its Planner argument and false, so the caller must parse the model itself.
//
// Deprecated: Call api.Client.Plan.
func PlanEarly(_ context.Context, ask Planner, _ api.PlanRequest, _ map[string][]byte) (_ Planner, checked bool) {
	return ask, false
}
