//go:build !linux

package filecopy

import (
	"errors"
	"os"
)

func makePipe(*os.Root, string) error { return errors.ErrUnsupported }

func createComplete(*os.Root, string, func(*os.File) error) (*os.File, error) {
	return nil, errors.ErrUnsupported
}

func isMountPoint(*os.Root, string) bool { return false }
