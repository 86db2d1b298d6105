package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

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

// Migrate is RunMigrations for a database that reads the files itself, as they are.
func Migrate(ctx context.Context, in activate.Instance, db Migrated) error {
	_, paths, err := Migrations(in)
	if err != nil {
		return err
	}
	return RunMigrations(ctx, activate.Instance{Package: in.Package}, "", byPath{db, paths})
}

type byPath struct {
	Migrated
	paths map[string]string
}

func (d byPath) Run(ctx context.Context, m migration.Migration, _ io.Reader) error {
	return d.Migrated.Run(ctx, m, d.paths[m.Name])
}

// Migrator is a database that can run migrations.
type Migrator interface {
	// Done returns the migrations that the database has recorded.
	Done(context.Context) ([]migration.Done, error)
	// Run runs the text of a migration, and records it in the database.
	Run(ctx context.Context, m migration.Migration, text io.Reader) error
}

func sqlOf(in activate.Instance, dialect migration.Dialect) migration.Package {
	if in.Package == "" {
		return migration.Package{Dialect: dialect}
	}
	return migration.Package{Files: os.DirFS(in.Package), Dialect: dialect}
}

// LoadFirst calls run with the text of each file that fills a new database. An error names the file.
func LoadFirst(in activate.Instance, dialect migration.Dialect, run func(io.Reader) error) error {
	root, err := sqlOf(in, dialect).Root()
	if err != nil {
		return fmt.Errorf("read package: %w", err)
	}
	files, err := root.Pending(nil)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := root.Stream(f, run); err != nil {
			return fmt.Errorf("load %q: %w", f.Path, err)
		}
	}
	return nil
}

// RunMigrations runs the migrations of the instance's package that the database has not had yet.
func RunMigrations(ctx context.Context, in activate.Instance, dialect migration.Dialect, db Migrator) error {
	folder, err := sqlOf(in, dialect).Migrations(in.Schema)
	if err != nil {
		return fmt.Errorf("read package: %w", err)
	}
	done, err := db.Done(ctx)
	if err != nil {
		return fmt.Errorf("find which migrations have run: %w", err)
	}
	todo, err := folder.Pending(done)
	if err != nil || len(todo) == 0 {
		return err
	}
	for _, f := range todo {
		if err := folder.Stream(f, func(text io.Reader) error { return db.Run(ctx, f.Migration, text) }); err != nil {
			return fmt.Errorf("migration %s: %w", f.Name, err)
		}
	}
	// If a file ends in the middle of a statement, a client silently drops that statement and all after it.
	if done, err = db.Done(ctx); err != nil {
		return err
	}
	finished := map[string]bool{}
	for _, d := range done {
		finished[d.Name] = d.Finished
	}
	for _, f := range todo {
		if !finished[f.Name] {
			return fmt.Errorf("migration %s: the last statement is not terminated: is a quote or a transaction still open?", f.Name)
		}
	}
	return nil
}
