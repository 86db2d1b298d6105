//go:build !linux

package pack

import (
	"errors"
	"os"
)

func makePipe(*os.Root, string) error { return errors.ErrUnsupported }

func setAttributes(*os.Root, string, map[string]string) {}
