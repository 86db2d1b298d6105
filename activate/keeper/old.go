package keeper

import (
	"context"
	"errors"
)

// Old reports whether the keeper is that of the first release: see state.OldKeeper. It speaks the same version of the
// protocol as later ones, so only its operations tell it apart.
func (c *Client) Old(ctx context.Context) (bool, error) {
	_, err := c.Addresses(ctx)
	if errors.Is(err, ErrUnknownOp) {
		return true, nil
	}
	return false, err
}
