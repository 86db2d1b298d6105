package content

import (
	"context"
	"io/fs"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Files fetches a package and returns its files; nil for the package "".
func (c *Store) Files(ctx context.Context, pkg string) (files fs.FS, err error) {
	if pkg == "" {
		return files, nil
	}
	if err := c.Fetch(ctx, pkg); err != nil {
		return nil, err
	}
	id, err := snapshotstore.ParseID(pkg)
	if err != nil {
		return nil, err
	}
	return c.cfg.Objects.PackageFS(ctx, id)
}
