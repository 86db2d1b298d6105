package api

import (
	"context"
	"net/http"
)

// OneOffRequest is the body of POST /v1/run and of POST /v1/run/plan.
type OneOffRequest struct {
	ExecRequest
	NoEntrypoint bool `json:"no_entrypoint,omitempty"` // run the command directly, bypassing the entry point of the image or the model
}

// OneOffPlan is the answer to POST /v1/run/plan.
type OneOffPlan struct {
	Job  bool   `json:"job"`            // the service is the job of an HCL model, which must be started by a deployment of kind "run"
	Node string `json:"node,omitempty"` // the node on which the command would run, unless Job is set
}

// PlanOneOff tells where RunOneOff would run a command.
func (c *Client) PlanOneOff(ctx context.Context, req OneOffRequest) (OneOffPlan, error) {
	return call[OneOffPlan](ctx, c, queryTimeout, http.MethodPost, "/v1/run/plan", req)
}

// RunOneOff is like Exec, but runs the command in a temporary instance of the service, which is removed when the command exits.
func (c *Client) RunOneOff(ctx context.Context, req OneOffRequest, s ExecStreams) (code int, err error) {
	return c.session(ctx, "/v1/run", req, s)
}
