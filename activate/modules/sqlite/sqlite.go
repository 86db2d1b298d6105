// Package sqlite is the module sqlite-database: one SQLite database in its own directory. Dependent services open it by the output `path`.
//
// The first start runs the *.sql files of the package's root in the order of their names. Each start runs the pending
// migrations: see package migration. Programs that open the database must be in the owner's group. The group can write
// to the directory, too, because SQLite makes files beside the database.
package sqlite

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// Type is the module's name in models.
	Type = types.SQLite

	file      = "database.sqlite" // in the state's directory, and in a payload
	maxSchema = 64 << 20          // bytes of a *.sql file
)

// Module keeps databases. A database is in in.StateDir/live while it is started.
type Module struct{ registry.Directory }

var _ interface {
	activate.Stateful
	activate.FileState
	activate.Lister
	activate.SettingsFiller
	activate.ShellProvider
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{registry.Directory{Registry: registry.Open(dir)}} }

// Prepare looks at the package's *.sql files.
func (m *Module) Prepare(_ context.Context, in activate.Instance) error {
	if _, err := statedir.OwnerOf(in.Spec); err != nil {
		return err
	}
	_, err := registry.PackageFiles(in, ".sql", maxSchema)
	return err
}

// Create makes the database and loads the package's *.sql.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	return m.MakeAbsent(in, func(dir string) error {
		owner, err := statedir.OwnerOf(in.Spec)
		if err != nil {
			return err
		}
		if err := statedir.NewDir(dir, owner); err != nil {
			return err
		}
		_, err = ask(ctx, dir, owner, packageView(in), "fill", filepath.Join(dir, file), in.Package)
		return err
	})
}

// create makes a database and fills it.
func create(ctx context.Context, path string, fill func(*database) error) error {
	db, err := open(ctx, path, "rwc")
	if err != nil {
		return err
	}
	defer db.close()
	if err := fill(db); err != nil {
		return err
	}
	// Without a table the file would stay empty, and look like a database that was lost. A write transaction makes a page.
	if err := db.exec(ctx, "BEGIN IMMEDIATE; COMMIT"); err != nil {
		return err
	}
	return db.close()
}

// Missing returns the path of a missing part of the state, or "".
func (m *Module) Missing(in activate.Instance) (string, error) { return m.MissingFile(in, file) }

// Start makes the database reachable.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.Create(ctx, in); err != nil {
		return err
	}
	if err := m.migrate(ctx, in); err != nil {
		return err
	}
	return m.Open(in)
}

// Load replaces the state with the payload's database and its other files.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if fi, err := os.Lstat(filepath.Join(p.Dir, file)); err != nil || !fi.Mode().IsRegular() {
		return fmt.Errorf("load %q: the snapshot has no file %q: it is not a snapshot of a service of type %s", in.Service, file, Type)
	} else if p.Facts == nil && fi.Size() == 0 { // SQLite would take it for a new database
		return fmt.Errorf("load %q: %s in the snapshot is empty", in.Service, file)
	}
	return m.Directory.Load(in, p, true, func(dir string) error { return statedir.Take(p.Dir, dir) },
		func(dir string) (map[string]string, error) { return look(ctx, dir, false, p) })
}

// Verify checks the database's integrity and counts its rows again.
func (m *Module) Verify(ctx context.Context, in activate.Instance, p activate.Payload) error {
	return m.Compare(in, p, func(dir string, live bool) (map[string]string, error) { return look(ctx, dir, live, p) })
}

// look examines the database of a state, for a comparison with a payload.
func look(ctx context.Context, dir string, live bool, p activate.Payload) (map[string]string, error) {
	mode := immutable
	if live {
		mode = "ro"
	}
	owner, err := statedir.OwnerAt(dir)
	if err != nil {
		return nil, err
	}
	facts, err := ask(ctx, dir, owner, runner.View{}, "examine", filepath.Join(dir, file), mode)
	if p.Facts[factPages] == "" { // an earlier release made it
		delete(facts, factPages)
	}
	return facts, err
}
