package sqlite

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// migrate runs the package's pending migrations on the instance's database, before clients can reach it.
func (m *Module) migrate(ctx context.Context, in activate.Instance) error {
	dir, _, err := statedir.Place(in.StateDir).Find()
	if err != nil {
		return err
	}
	owner, err := statedir.OwnerAt(dir)
	if err != nil {
		return err
	}
	var read []string
	if in.Package != "" {
		read = []string{in.Package}
	}
	_, err = ask(ctx, dir, owner, runner.View{Read: read}, "migrate", filepath.Join(dir, file), in.Package)
	return err
}

// migrate runs the migrations in the child process, which may open the database.
func migrate(ctx context.Context, path, pkg string) error {
	db, err := open(ctx, path, "rw")
	if err != nil {
		return err
	}
	defer db.close()
	if err := registry.Migrate(ctx, activate.Instance{Package: pkg}, migrated{db}); err != nil {
		return err
	}
	return db.close()
}

// migrated is a database whose migrations run.
type migrated struct{ *database }

func (d migrated) Done(ctx context.Context) (all []migration.Done, err error) {
	there, err := d.text(ctx, "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = 'isonomia_migrations'")
	if err != nil || there == "0" {
		return nil, err
	}
	rows, err := d.conn.QueryContext(ctx, "SELECT name, digest, compatible, done IS NOT NULL, error FROM isonomia_migrations ORDER BY name")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var m migration.Done
		if err := rows.Scan(&m.Name, &m.Digest, &m.Compatible, &m.Finished, &m.Error); err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, rows.Err()
}

func (d migrated) Run(ctx context.Context, m migration.Migration, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	steps := []func() error{
		func() error {
			return d.exec(ctx, `CREATE TABLE IF NOT EXISTS isonomia_migrations (name TEXT PRIMARY KEY, digest TEXT NOT NULL, compatible INTEGER NOT NULL,
				begun TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, done TEXT, error TEXT NOT NULL DEFAULT '')`)
		},
		func() error {
			_, err := d.conn.ExecContext(ctx, "INSERT INTO isonomia_migrations (name, digest, compatible) VALUES (?, ?, ?)", m.Name, m.Digest, m.Compatible)
			return err
		},
		func() error { return d.exec(ctx, string(text)) },
		func() error {
			_, err := d.conn.ExecContext(ctx, "UPDATE isonomia_migrations SET done = CURRENT_TIMESTAMP WHERE name = ?", m.Name)
			return err
		},
	}
	if !m.Alone {
		steps = append(append([]func() error{func() error { return d.exec(ctx, "BEGIN IMMEDIATE") }}, steps...), func() error { return d.exec(ctx, "COMMIT") })
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return d.failed(ctx, m, err)
		}
	}
	return nil
}

// failed rolls a migration back, or records its error if it ran without a transaction.
func (d migrated) failed(ctx context.Context, m migration.Migration, err error) error {
	if !m.Alone {
		return errors.Join(err, d.exec(ctx, "ROLLBACK"))
	}
	_, noting := d.conn.ExecContext(ctx, "UPDATE isonomia_migrations SET error = ? WHERE name = ?", err.Error(), m.Name)
	return errors.Join(err, noting)
}
