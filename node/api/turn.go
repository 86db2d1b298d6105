package api

import (
	"context"
	"net/http"
	"time"
)

// TurnRequest is the body of POST /v1/deploy/turn. A client repeats it at least once a second to keep its place among the waiting deployments.
type TurnRequest struct {
	System string `json:"system"`
	Kind   string `json:"kind,omitempty"` // as in PlanRequest
	// Ticket is a random id of at most 64 characters. Send it in DeployRequest.Ticket too.
	Ticket string `json:"ticket"`
	// Waited is the time since the first answer that told the client to wait.
	Waited time.Duration `json:"waited_ns,omitempty"`
	// Leave gives up the place, so that the next deployment need not wait for it to expire.
	Leave bool   `json:"leave,omitempty"`
	By    string `json:"by,omitempty"` // as in DeployRequest
}

// Turn is the answer to POST /v1/deploy/turn.
type Turn struct {
	// WaitsFor describes the deployment that comes first, and says whose it is. It is empty if the change may be planned and sent now.
	WaitsFor string `json:"waits_for,omitempty"`
}

// Turn asks whether a change has to wait for another one.
func (c *Client) Turn(ctx context.Context, req TurnRequest) (Turn, error) {
	return call[Turn](ctx, c, changeTimeout, http.MethodPost, "/v1/deploy/turn", req)
}
