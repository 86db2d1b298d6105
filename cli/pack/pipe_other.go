//go:build !linux

package pack

import (
	"errors"
	"os"
)

func makePipe(*os.Root, string) error { return errors.ErrUnsupported }
