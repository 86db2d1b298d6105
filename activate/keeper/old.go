package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Old reports whether the running keeper is from before release cb9a0d2. All keepers report the same protocol version, so Old sends an operation that
// was new in that release.
func (c *Client) Old(ctx context.Context) (bool, error) {
	_, err := c.call(ctx, request{Op: opProbeAge})
	switch {
	case errors.Is(err, ErrUnknownOp):
		return true, nil
	case errors.Is(err, ErrBadRequest):
		return false, nil
	}
	return false, err
}

// HasServices reports whether a program runs under the keeper, or waits there for its first client.
func (c *Client) HasServices(ctx context.Context) (bool, error) {
	starts, err := c.List(ctx)
	if err != nil {
		return false, fmt.Errorf("ask the keeper for its processes: %w", err)
	}
	return slices.ContainsFunc(starts, func(s Status) bool { return s.State == Running || s.State == Armed }), nil
}
