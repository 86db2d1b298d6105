package api

import (
	"context"
	"iter"
	"net/http"
	"time"
)

// ChangesHeartbeat is the longest interval between two lines in the response stream of GET /v1/changes.
const ChangesHeartbeat = 5 * time.Second

// ChangeEvent is one line of GET /v1/changes.
type ChangeEvent struct {
	At time.Time `json:"at"`
	// Changed is set if queries may now return different results. It is true in the first line, and false in a heartbeat.
	Changed bool   `json:"changed"`
	Index   uint64 `json:"index"`  // index in the Raft log
	Leader  string `json:"leader"` // name of the leader; empty while there is none
	// Stale is set if this node's data may be outdated, because it has no leader or no longer applies the log.
	Stale bool      `json:"stale"`
	AsOf  time.Time `json:"as_of,omitzero"` // set only with Stale; see Status
}

// Changes streams an event whenever the cluster's State, members, health or problems change, until ctx is cancelled.
func (c *Client) Changes(ctx context.Context) iter.Seq2[ChangeEvent, error] {
	return stream(ctx, c, http.MethodGet, "/v1/changes", nil, unless[ChangeEvent](true), nil)
}
