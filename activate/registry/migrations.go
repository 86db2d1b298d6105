package registry

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// Migrations returns the migrations of the instance's package, sorted by name, and the path of each.
func Migrations(in activate.Instance) (all []migration.Migration, paths map[string]string, err error) {
	files, err := filesIn(in, migration.Dir, migration.Suffix, migration.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	paths = map[string]string{}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, nil, err
		}
		m, err := migration.Read(filepath.Base(path), text)
		if err != nil {
			return nil, nil, err
		}
		all, paths[m.Name] = append(all, m), path
	}
	return all, paths, err
}

// Migrated is a database that can run migrations.
type Migrated interface {
	// Done returns the migrations that the database has recorded.
	Done(context.Context) ([]migration.Done, error)
	// Run runs a migration from the file at path, and records it in the database.
	Run(ctx context.Context, m migration.Migration, path string) error
}

// Migrate runs the migrations of the instance's package that the database has not had yet, in the order of names.
func Migrate(ctx context.Context, in activate.Instance, db Migrated) error {
	all, paths, err := Migrations(in)
	if err != nil {
		return err
	}
	done, err := db.Done(ctx)
	if err != nil {
		return fmt.Errorf("find which migrations have run: %w", err)
	}
	todo, err := migration.Pending(done, all)
	if err != nil || len(todo) == 0 {
		return err
	}
	for _, m := range todo {
		if err := db.Run(ctx, m, paths[m.Name]); err != nil {
			return fmt.Errorf("migration %s: %w", m.Name, err)
		}
	}
	// If a file ends in the middle of a statement, a client silently drops that statement and all after it.
	if done, err = db.Done(ctx); err != nil {
		return err
	}
	for _, m := range todo {
		if !slices.ContainsFunc(done, func(d migration.Done) bool { return d.Name == m.Name && d.Finished }) {
			return fmt.Errorf("migration %s: its last statement does not end: is a quote open?", m.Name)
		}
	}
	return nil
}
