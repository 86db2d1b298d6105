package api

import (
	"context"
	"net/http"
)

// PromoteRequest is the body of POST /v1/promote.
type PromoteRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`      // a database server, or one of its databases
	To      string `json:"to,omitempty"` // node name; if empty, the node with the best copy
	// AcceptLoss allows a copy that may lack acknowledged commits. Set it if the plan's Promotion is Unproven.
	AcceptLoss bool   `json:"accept_loss,omitempty"`
	Force      bool   `json:"force,omitempty"` // see RestoreRequest
	By         string `json:"by,omitempty"`    // see DeployRequest
}

// Promoted is the answer of POST /v1/promote. It is sent once the new primary is serving.
type Promoted struct {
	Service   string    `json:"service"` // name of the database server
	From      string    `json:"from"`    // name of the former primary's node
	Promotion Promotion `json:"promotion"`
	MayRunOn  string    `json:"may_run_on,omitempty"` // see Restored
}

// PlanPromote returns what Promote would do, or the error with which it would be refused.
func (c *Client) PlanPromote(ctx context.Context, req PromoteRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/promote/plan", req)
}

// Promote makes a replica the primary of a database server or mirror.
func (c *Client) Promote(ctx context.Context, req PromoteRequest) (Promoted, error) {
	return call[Promoted](ctx, c, stateTimeout, http.MethodPost, "/v1/promote", req)
}
