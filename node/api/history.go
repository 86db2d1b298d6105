package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// GenerationDiff is what a generation changed. Its reasons name attributes, and omit their values.
type GenerationDiff struct {
	Summary string   `json:"summary"`           // such as "2 added, 1 moved"; empty if no instance or ingress changed
	Changes []Change `json:"changes"`           // start|stop|restart|move
	Omitted int      `json:"omitted,omitempty"` // number of changes not listed; query this generation alone to get them all

	Ingress []IngressChange `json:"ingress,omitempty"`
}

// DeployFailure describes the failed instance that caused a deployment to be rolled back.
type DeployFailure struct {
	Service string    `json:"service"`
	Label   string    `json:"label,omitempty" text:"label"` // as in Instance
	Node    string    `json:"node"`                         // node name
	Output  string    `json:"output"`                       // the last lines of the instance's output
	At      time.Time `json:"at"`                           // when the rollback began: see LogQuery.Until
}

// HistoryQuery says which generations to describe.
type HistoryQuery struct {
	System     string
	Generation uint64 // 0 selects all generations in the history
	Consistent bool
}

// HistoryWithChanges is like History, but also fills in the Diff and Failure of each entry.
func (c *Client) HistoryWithChanges(ctx context.Context, query HistoryQuery) ([]HistoryEntry, error) {
	q := encodeQuery(url.Values{"system": {query.System}, "changes": {"1"}, "generation": {strconv.FormatUint(query.Generation, 10)}}, map[string]any{"consistent": query.Consistent})
	return call[[]HistoryEntry](ctx, c, queryTimeout, http.MethodGet, "/v1/history?"+q, nil)
}
