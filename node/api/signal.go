package api

import (
	"context"
	"net/http"
	"time"
)

// Exit says how a program has ended.
type Exit struct {
	Code int       `json:"code"` // as a shell has it
	At   time.Time `json:"at"`
}

// SignalRequest is the body of POST /v1/signal.
type SignalRequest struct {
	System   string   `json:"system"`
	Services []string `json:"services"`
	// OneOffsOf names the services whose one-off commands get the signal too. They need not be deployed.
	OneOffsOf []string `json:"one_offs_of,omitempty"`
	// Signal is a name or a number, such as HUP or 9. After KILL or its own stop signal, a container of a Compose project stays stopped.
	Signal string `json:"signal"`
}

// Signalled is an instance whose program has got a signal.
type Signalled struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Index   *int   `json:"index,omitempty"`
	OneOff  bool   `json:"one_off,omitempty"`
}

// Signal sends a signal to the running programs of some services. After KILL, it returns once they have ended.
func (c *Client) Signal(ctx context.Context, req SignalRequest) ([]Signalled, error) {
	return call[[]Signalled](ctx, c, changeTimeout, http.MethodPost, "/v1/signal", req)
}
