package api

import (
	"context"
	"iter"
	"net/http"
	"time"
)

// ChangesHeartbeat is the longest silence of GET /v1/changes.
const ChangesHeartbeat = 5 * time.Second

// ChangeEvent is one line of GET /v1/changes.
type ChangeEvent struct {
	At time.Time `json:"at"`
	// Changed says that queries may have other answers now. It is true in the first line, and false in a heartbeat.
	Changed bool   `json:"changed"`
	Index   uint64 `json:"index"`  // of the log
	Leader  string `json:"leader"` // name; "" while there is none
	// Stale says that this node is cut off from new decisions: it has no leader, or no longer applies the log.
	Stale bool      `json:"stale"`
	AsOf  time.Time `json:"as_of,omitzero"` // while Stale: as in Status
}

// Changes tells of changes of State, members, health and problems, until ctx ends.
func (c *Client) Changes(ctx context.Context) iter.Seq2[ChangeEvent, error] {
	return stream(ctx, c, http.MethodGet, "/v1/changes", nil, unless[ChangeEvent](true), nil)
}
