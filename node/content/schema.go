package content

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/state"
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

// Schemas returns the database schema that each package's migrations produce, by service. Packages with no schema files
// are left out. It reads them as release 85000fe does, for clusters that still have such members.
func (c *Store) Schemas(ctx context.Context, packages map[string]string) (map[string]state.Schema, error) {
	schemas, read := map[string]state.Schema{}, map[string]state.Schema{} // by service, and by package, which many may share
	for _, service := range state.SortedKeys(packages) {
		schema, known := read[packages[service]]
		if !known {
			var err error
			if schema, err = c.schema(ctx, packages[service]); err != nil {
				return nil, fmt.Errorf("the package of %s: %w", service, err)
			}
			read[packages[service]] = schema
		}
		if schema.Count > 0 || schema.First != "" {
			schemas[service] = schema
		}
	}
	return schemas, nil
}

func (c *Store) schema(ctx context.Context, pkg string) (schema state.Schema, err error) {
	if err := c.Fetch(ctx, pkg); err != nil {
		return schema, err
	}
	id, err := snapshotstore.ParseID(pkg)
	if err != nil {
		return schema, err
	}
	all, err := c.migrations(ctx, id)
	if err != nil {
		return schema, err
	}
	first, err := c.cfg.Objects.PackageFiles(ctx, id, "", migration.Suffix, migration.MaxBytes)
	if errors.Is(err, snapshotstore.ErrTooLarge) {
		err = nil // whether they changed is not worth reading them
	}
	schema = migration.Schema(all)
	schema.First = migration.First(first)
	return schema, err
}

func (c *Store) migrations(ctx context.Context, id snapshotstore.ID) ([]migration.Migration, error) {
	files, err := c.cfg.Objects.PackageFiles(ctx, id, migration.Dir, migration.Suffix, migration.MaxBytes)
	if err != nil {
		return nil, err
	}
	if len(files) > migration.MaxFiles {
		return nil, fmt.Errorf("%d migrations, more than %d", len(files), migration.MaxFiles)
	}
	var all []migration.Migration
	for _, name := range state.SortedKeys(files) {
		m, err := migration.Read(name, files[name])
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}
