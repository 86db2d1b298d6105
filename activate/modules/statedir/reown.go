package statedir

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Reown applies change to the owner of every file in dir. It does nothing if dir's own owner would not change. dir is changed last, so that another
// call finishes an interrupted one; change must be idempotent. Programs lose their set-uid bits and capabilities.
func Reown(dir string, change func(Owner) Owner) error {
	top, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	owner := change(ownerOf(top))
	if owner == ownerOf(top) {
		return nil
	}
	if top.IsDir() {
		err = Walk(dir, func(e *Entry) error {
			o := change(Owner{int(e.UID), int(e.GID)})
			if err := unix.Fchownat(int(e.At.Fd()), e.Name, o.UID, o.GID, unix.AT_SYMLINK_NOFOLLOW); err != nil {
				return fmt.Errorf("change the owner of %s: %w", filepath.Join(dir, e.Path), err)
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return owner.own(dir)
}
