//go:build !linux

package hostaddr

import "errors"

// listAssignedAddresses is unsupported here: only nodes choose an address, and they run on Linux.
func listAssignedAddresses() ([]Address, error) { return nil, errors.ErrUnsupported }
