//go:build !linux

package hostaddr

import "errors"

// assigned fails: only nodes choose an address, and they need Linux.
func assigned() ([]Address, error) { return nil, errors.ErrUnsupported }
