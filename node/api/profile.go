package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// Bounds of a profile of kind cpu, in seconds.
const (
	DefaultProfileSeconds = 10
	MaxProfileSeconds     = 300
)

// ProfileKinds returns the kinds of GET /v1/profile.
func ProfileKinds() []string { return []string{"cpu", "heap", "allocs", "goroutine"} }

// Profile returns a profile of a node's agent in the format of pprof. An empty node is the one that answers. Only the kind cpu takes seconds.
func (c *Client) Profile(ctx context.Context, node, kind string, seconds int) ([]byte, error) {
	ctx, cancel := c.limit(ctx, noTimeout)
	defer cancel()
	q := url.Values{"node": {node}, "kind": {kind}, "seconds": {strconv.Itoa(seconds)}}
	resp, err := c.do(ctx, http.MethodGet, "/v1/profile?"+q.Encode(), "", nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	return b, c.translate(ctx, err)
}
