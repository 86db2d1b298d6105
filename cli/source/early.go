package source

import (
	"context"
	"maps"
	"reflect"
	"regexp"
	"slices"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Planner asks a node for a plan.
type Planner func(context.Context, api.PlanRequest) (api.Plan, error)

// PlanEarly asks for the plan of a large model in the background, so that the node parses the model while the command does. The
// returned Planner gives that plan to its first caller, if the request is still the same. Otherwise, as after packages were
// added, it asks again, and the node has the parsed model at hand.
func PlanEarly(ctx context.Context, ask Planner, early api.PlanRequest, files map[string][]byte) Planner {
	if early.Files = maps.Clone(files); !early.IsLarge() || mayNameSystem(files) { // the parser adds to files
		return ask
	}
	ctx, cancel := context.WithCancel(ctx)
	answer := make(chan api.Plan, 1) // closed and empty after an error, which the second request meets again
	go func() {
		defer close(answer)
		if plan, err := ask(ctx, early); err == nil {
			answer <- plan
		}
	}()
	return func(ctx context.Context, req api.PlanRequest) (api.Plan, error) {
		defer cancel()
		if len(req.Packages) == 0 {
			req.Packages = nil
		}
		if reflect.DeepEqual(req, early) {
			if plan, ok := <-answer; ok {
				return plan, nil
			}
		}
		return ask(ctx, req)
	}
}

var systemAttribute = regexp.MustCompile(`system"?\s*[=:]`)

// mayNameSystem reports whether only the parser knows the system. A request for another one could be refused, and recorded as such.
func mayNameSystem(files map[string][]byte) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(files)), systemAttribute.Match)
}
