package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkNeighbours refuses a plan that would lead into a system for which the caller has no right.
func checkNeighbours(ctx context.Context, s *state.State, p *plan.Plan) error {
	foreign := func(system string) bool { return !access.MaySee(ctx, s, system) }
	for _, j := range p.Joinings(s) {
		if j.Owner != p.System && (foreign(j.Owner) || slices.ContainsFunc(j.Systems, foreign)) {
			return &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: the network %s belongs to a system that you may not deploy", j.Network),
				Hint: "Ask a user who may deploy all systems on that network to run this deployment once."}
		}
	}
	return nil
}
