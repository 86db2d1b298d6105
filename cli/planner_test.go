package cli

import (
	"context"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// SelfContained is for PlanEarly only, and must not reach the output of --json.
func TestPlanIsShownWithoutItsMark(t *testing.T) {
	t.Parallel()
	op := operation{planner: func(context.Context, api.PlanRequest) (api.Plan, error) {
		return api.Plan{Base: 7, SelfContained: true}, nil
	}}
	if p, err := op.plan(t.Context()); err != nil || p.Base != 7 || p.SelfContained {
		t.Errorf("got %+v, %v", p, err)
	}
}
