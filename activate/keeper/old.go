package keeper

import (
	"context"
	"errors"
)

// Old reports whether the running keeper is from the first release (see state.OldKeeper). It reports the same protocol version as later keepers, so
// Old tests for an operation that it lacks.
func (c *Client) Old(ctx context.Context) (bool, error) {
	_, err := c.Addresses(ctx)
	if errors.Is(err, ErrUnknownOp) {
		return true, nil
	}
	return false, err
}
