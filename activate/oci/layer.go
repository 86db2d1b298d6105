package oci

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// MakeLayer makes the directory for confine.Root.Layer, unless it is complete. It never touches what a container has written.
func MakeLayer(dir string) error {
	upper, fresh := filepath.Join(dir, "upper"), filepath.Join(dir, "upper.new")
	if _, err := os.Lstat(upper); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Mode 0700 keeps the node's users from the container's files, some of which may be set-uid.
	if err := cmp.Or(os.MkdirAll(filepath.Join(dir, "work"), 0o700), os.MkdirAll(fresh, 0o755)); err != nil {
		return err
	}
	if err := cmp.Or(os.Chmod(fresh, 0o755), os.Chown(fresh, DiskBase, DiskBase)); err != nil {
		return err
	}
	if err := os.Rename(fresh, upper); err != nil {
		return err
	}
	return cmp.Or(durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir)))
}
