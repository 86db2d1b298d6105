package confine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// kernelMountPoints must be real directories, because an image's symlinks can point anywhere, and both container runtimes and this package assume that these
// paths are the file systems mounted there. runc 1.1 even writes to /dev by its path on the node.

var kernelMountPoints = []string{"dev", "proc", "sys"}

// ensureKernelMountPoints makes /dev, /proc and /sys directories, whatever the image has under these names. Docker does the same.
func (r Root) ensureKernelMountPoints() error {
	for _, name := range kernelMountPoints {
		dir := filepath.Join(r.Work, "upper", name)
		if info, err := os.Lstat(dir); err == nil && info.IsDir() {
			continue
		}
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	return nil
}

// CheckMountPoint refuses a mount that would replace the root directory, and one that links lead onto /dev or into /proc.
// resolved is the path at, with the links of the image and its volumes followed.
func CheckMountPoint(at, resolved string) error {
	isKernels := resolved == "/dev" || strings.HasPrefix(resolved+"/", "/proc/")
	if resolved == "/" || isKernels && resolved != filepath.Clean(at) {
		return fmt.Errorf("nothing can be mounted at %s, because that path leads to %.200q in the image or the container; mount at another path, or remove the symbolic link", at, resolved)
	}
	return nil
}
