package registry

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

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
