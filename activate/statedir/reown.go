package statedir

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Reown changes the owners in dir, unless change leaves that of dir itself as it is. dir changes last, so the next call finishes an
// interrupted one; change must leave its own results alone. Programs lose their set-uid bits and capabilities.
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
