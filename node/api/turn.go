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
	// Unchanged says that the system already runs what the client wants, so that older requests must not change it any more. The error has CodeStale
	// if the plan is out of date.
	Unchanged *Unchanged `json:"unchanged,omitempty"`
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

// Stamp is the answer to POST /v1/deploy/stamp: it says when a command began, compared with other commands. Pass it on as it is.
type Stamp struct {
	Epoch uint64 `json:"epoch,omitempty"`
	Index uint64 `json:"index,omitempty"`
	Term  uint64 `json:"term,omitempty"`
	Count uint64 `json:"count,omitempty"`
}

// Stamp returns the value for PlanRequest.Stamp. Call it before you read the files that you deploy.
func (c *Client) Stamp(ctx context.Context) (Stamp, error) {
	return call[Stamp](ctx, c, changeTimeout, http.MethodPost, "/v1/deploy/stamp", struct{}{})
}

// Unchanged describes a request that need not be sent, because its plan has Plan.Settled.
type Unchanged struct {
	Stamp    Stamp    `json:"stamp"`
	Base     uint64   `json:"base"`               // of the plan
	Services []string `json:"services,omitempty"` // that the request is about; empty means all
}
