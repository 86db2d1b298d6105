package cli

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// runRequestsOnNode has the node execute requests in order, so that they finish even if this process dies. It calls each, unless that is nil, with every
// answer as it arrives.
func runRequestsOnNode[A, Q any](ctx context.Context, client *api.Client, route api.StepRoute, requests []Q, each func(A)) ([]A, error) {
	steps := make([]api.Step, len(requests))
	for i, req := range requests {
		steps[i] = api.Step{Route: route, Body: req}
	}
	sequence := client.Sequence(ctx, steps...)
	defer sequence.Close()
	answers := make([]A, len(requests))
	for i := range answers {
		err := sequence.Next(&answers[i])
		switch {
		case err != nil && ctx.Err() != nil:
			return nil, &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the node continues the command in the background", Hint: "isonomia audit shows each step once it has finished"}
		case err != nil:
			return nil, err
		case each != nil:
			each(answers[i])
		}
	}
	return answers, nil
}

// runRequestOnNode is runRequestsOnNode for a single request: the node finishes it even if this process dies.
func runRequestOnNode[A any](ctx context.Context, client *api.Client, route api.StepRoute, request any) (answer A, err error) {
	answers, err := runRequestsOnNode[A](ctx, client, route, []any{request}, nil)
	if err != nil {
		return answer, err
	}
	return answers[0], nil
}
