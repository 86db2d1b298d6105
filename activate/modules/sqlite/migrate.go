package sqlite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// migrate runs the package's pending migrations on the instance's database, before clients can reach it.
func (m *Module) migrate(ctx context.Context, in activate.Instance) error {
	dir, _, err := statedir.Place(in.StateDir).Find()
	if err != nil {
		return err
	}
	if !in.Known { // a first deployment that failed has left it, and given up its uid
		owner, err := statedir.OwnerOf(in.Spec)
		if err == nil {
			err = statedir.GiveIfForeign(dir, owner)
		}
		if err != nil {
			return err
		}
	}
	owner, err := statedir.OwnerAt(dir)
	if err != nil {
		return err
	}
	schema, err := json.Marshal(in.Schema)
	if err != nil {
		return err
	}
	_, err = ask(ctx, dir, owner, packageView(in), "migrate", filepath.Join(dir, file), in.Package, string(schema))
	return err
}

func packageView(in activate.Instance) runner.View {
	if in.Package == "" {
		return runner.View{}
	}
	return runner.View{Read: []string{in.Package}}
}

// fill runs the files of a package's root.
func (d *database) fill(ctx context.Context, pkg string) error {
	return registry.LoadFirst(activate.Instance{Package: pkg}, migration.SQLite, func(r io.Reader) error { return d.execFrom(ctx, r) })
}

func (d *database) execFrom(ctx context.Context, r io.Reader) error {
	var text strings.Builder
	if _, err := io.Copy(&text, r); err != nil {
		return err
	}
	err := d.exec(ctx, text.String())
	switch {
	case err == nil:
	case strings.Contains(err.Error(), "unable to open database"):
		return fmt.Errorf("%w; the package's SQL may open only files of the package and of the database's own directory", err)
	case strings.Contains(err.Error(), `near ".": syntax error`):
		return fmt.Errorf("%w; if this is a command of the sqlite3 shell, such as .open or .read, write SQL instead", err)
	}
	return err
}

// migrate runs the migrations in the child process, which may open the database.
func migrate(ctx context.Context, path, pkg, schema string) error {
	in := activate.Instance{Package: pkg}
	if err := json.Unmarshal([]byte(schema), &in.Schema); err != nil {
		return err
	}
	db, err := open(ctx, path, "rw")
	if err != nil {
		return err
	}
	defer db.close()
	if err := registry.RunMigrations(ctx, in, migration.SQLite, migrated{db}); err != nil {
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

func (d migrated) Run(ctx context.Context, m migration.Migration, text io.Reader) error {
	// An earlier file may have switched them on. This one could not undo that in its transaction, and rebuilding a table
	// would delete the rows that refer to it.
	if err := d.exec(ctx, "PRAGMA foreign_keys = OFF"); err != nil {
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
		func() error { return d.execFrom(ctx, text) },
		func() error {
			_, err := d.conn.ExecContext(ctx, "UPDATE isonomia_migrations SET done = CURRENT_TIMESTAMP WHERE name = ?", m.Name)
			return err
		},
	}
	if !m.Alone {
		steps = append(append([]func() error{func() error { return d.exec(ctx, "BEGIN IMMEDIATE") }}, steps...), func() error { return d.exec(ctx, "COMMIT") })
	} else { // this fails if the file left a transaction open, whose work would be lost
		steps = append(steps, func() error { return d.exec(ctx, "BEGIN; COMMIT") })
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
	_ = d.exec(ctx, "ROLLBACK") // the file's own transaction, if it has one
	_, noting := d.conn.ExecContext(ctx, "UPDATE isonomia_migrations SET error = ? WHERE name = ?", err.Error(), m.Name)
	return errors.Join(err, noting)
}
