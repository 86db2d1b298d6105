package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

// Default and maximum duration of a CPU profile, in seconds.
const (
	DefaultProfileSeconds = 10
	MaxProfileSeconds     = 300
)

// ProfileKinds returns the kinds of profile that GET /v1/profile accepts.
func ProfileKinds() []string { return []string{"cpu", "heap", "allocs", "goroutine"} }

// Profile returns a pprof profile of a node's agent. An empty node means the node that answers. seconds applies only to the kind cpu.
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
