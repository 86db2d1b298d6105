package api

import (
	"context"
	"net/http"
)

// OneOffRequest is the body of POST /v1/run and of POST /v1/run/plan.
type OneOffRequest struct {
	ExecRequest
	NoEntrypoint bool `json:"no_entrypoint,omitempty"` // the command is not passed to the image's entry point
}

// OneOffPlan is the answer to POST /v1/run/plan.
type OneOffPlan struct {
	Job  bool   `json:"job"`            // the service is a job, which a deployment of the kind "run" starts
	Node string `json:"node,omitempty"` // where the command would run otherwise
}

// PlanOneOff tells where RunOneOff would run a command.
func (c *Client) PlanOneOff(ctx context.Context, req OneOffRequest) (OneOffPlan, error) {
	return call[OneOffPlan](ctx, c, queryTimeout, http.MethodPost, "/v1/run/plan", req)
}

// RunOneOff is Exec in a fresh instance of the service, which ends with the command.
func (c *Client) RunOneOff(ctx context.Context, req OneOffRequest, s ExecStreams) (code int, err error) {
	return c.session(ctx, "/v1/run", req, s)
}
