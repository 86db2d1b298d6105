package keeper

import (
	"context"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/activate/net/floating"
)

const opSetFloating = "set_floating"

// SetFloating replaces the floating IP addresses that this node should claim, and returns their status.
func (c *Client) SetFloating(ctx context.Context, claims floating.Claims) (map[netip.Addr]floating.Status, error) {
	r, err := c.call(ctx, request{Op: opSetFloating, Floating: claims})
	return r.Floating, err
}
