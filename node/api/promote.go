package api

import (
	"context"
	"net/http"
)

// PromoteRequest is the body of POST /v1/promote.
type PromoteRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`      // a server, or a database in it
	To      string `json:"to,omitempty"` // name of the node; "": the one with the best copy
	// AcceptLoss allows a copy that may lack acknowledged commits. Set it if the plan's Promotion is Unproven.
	AcceptLoss bool   `json:"accept_loss,omitempty"`
	Force      bool   `json:"force,omitempty"` // as in RestoreRequest
	By         string `json:"by,omitempty"`    // see DeployRequest
}

// Promoted is the answer of POST /v1/promote. The new primary serves by then.
type Promoted struct {
	Service   string    `json:"service"` // the server
	From      string    `json:"from"`    // name of the former primary's node
	Promotion Promotion `json:"promotion"`
	MayRunOn  string    `json:"may_run_on,omitempty"` // as in Restored
}

// PlanPromote returns what Promote would do, or its refusal.
func (c *Client) PlanPromote(ctx context.Context, req PromoteRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/promote/plan", req)
}

// Promote gives a server another primary.
func (c *Client) Promote(ctx context.Context, req PromoteRequest) (Promoted, error) {
	return call[Promoted](ctx, c, stateTimeout, http.MethodPost, "/v1/promote", req)
}
