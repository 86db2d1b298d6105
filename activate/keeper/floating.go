package keeper

import (
	"context"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/internal/net/floating"
)

const opSetFloating = "set_floating"

// SetFloating has the keeper act on exactly these claims, and returns what has become of them so far. An older keeper returns ErrUnknownOp.
func (c *Client) SetFloating(ctx context.Context, claims floating.Claims) (map[netip.Addr]floating.Status, error) {
	r, err := c.call(ctx, request{Op: opSetFloating, Floating: claims})
	return r.Floating, err
}
