package api

import (
	"context"
	"net/http"
	"time"
)

// Settings are the settings of a cluster, and the body of POST /v1/cluster.
type Settings struct {
	Timing string `json:"timing"` // auto, lan or wan
	// Generations is how many deployments of each system the history keeps, with their packages. A request may set this field alone.
	Generations int `json:"generations,omitempty"`
}

// Cluster is the answer of GET /v1/cluster.
type Cluster struct {
	ID       string   `json:"id"`
	Node     string   `json:"node"`             // name of the node that answered
	Leader   string   `json:"leader,omitempty"` // node name
	Voters   []string `json:"voters"`           // node names
	Settings Settings `json:"settings"`
	Timing   Timing   `json:"timing"`
}

// Timing is what one node has measured, and the timeouts that it uses. Durations are in nanoseconds.
type Timing struct {
	RoundTrip        time.Duration `json:"round_trip"` // round-trip time to the farthest voter, including jitter
	LogWrite         time.Duration `json:"log_write"`
	Backoff          int           `json:"backoff"` // timeout multiplier: 1, or more after overload or after failed or needless elections
	HeartbeatTimeout time.Duration `json:"heartbeat_timeout"`
	ElectionTimeout  time.Duration `json:"election_timeout"`
	DownAfter        time.Duration `json:"down_after"` // silence after which a node counts as down; longer for a node that is farther away than the voters
}

// Cluster returns the cluster's settings and the node's timeouts. It works even if the cluster has no leader.
func (c *Client) Cluster(ctx context.Context) (Cluster, error) {
	return call[Cluster](ctx, c, queryTimeout, http.MethodGet, "/v1/cluster", nil)
}

// Configure changes the cluster's settings.
func (c *Client) Configure(ctx context.Context, to Settings) (Cluster, error) {
	return call[Cluster](ctx, c, changeTimeout, http.MethodPost, "/v1/cluster", to)
}
