// Package sqlite is the module sqlite-database: one SQLite database in its own directory. Dependent services open it by the output `path`.
//
// The first start runs the *.sql files of the package's root in the order of their names. Each start runs the pending
// migrations: see package migration. Programs that open the database must be in the owner's group. The group can write
// to the directory, too, because SQLite makes files beside the database.
package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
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
		_, err = ask(ctx, dir, owner, packageView(in), "create", filepath.Join(dir, file), in.Package)
		return err
	})
}

// create makes a database and fills it from a package.
func create(ctx context.Context, path, pkg string) error {
	db, err := open(ctx, path, "rwc")
	if err != nil {
		return err
	}
	defer db.close()
	if err := db.fill(ctx, pkg); err != nil {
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

// Dump copies the database page by page, in one transaction, so that equal pages give equal chunks. It copies other
// databases in the directory in the same way, and all other files as they are.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	var left []string
	p, err := m.CopyOut(in, dir, final, func(from string) (map[string]string, error) {
		owner, err := statedir.OwnerAt(from)
		if err == nil {
			err = statedir.Share(from, owner) // a client may have replaced the file by one of its own
		}
		if err != nil {
			return nil, err
		}
		// Only a database without a package was ever created empty, by release 1ccab31.
		if info, err := os.Lstat(filepath.Join(from, file)); err == nil && info.Size() == 0 && in.Package != "" {
			return nil, fmt.Errorf("%s is empty, so its tables are lost: restore a snapshot", file)
		}
		others, err := databases(from)
		if err != nil {
			return nil, err
		}
		beside := statedir.Mirror{Owner: owner, Never: func(string) bool { return false }, Leave: func(path string) bool {
			return slices.ContainsFunc(append(others, file), func(db string) bool { return path == db || strings.HasPrefix(path, db+"-") })
		}}
		if left, err = beside.Copy(from, dir); err != nil {
			return nil, err
		}
		for _, db := range others {
			if _, err := ask(ctx, from, owner, runner.View{Write: []string{dir}}, "backup", filepath.Join(from, db), filepath.Join(dir, db)); err != nil {
				return nil, fmt.Errorf("%s: %w", db, err)
			}
		}
		return ask(ctx, from, owner, runner.View{Write: []string{dir}}, "backup", filepath.Join(from, file), filepath.Join(dir, file))
	})
	p.Left = left
	return p, err
}

// databases returns the other databases in the state's directory, which a client may have created and attached.
func databases(dir string) (all []string, err error) {
	err = statedir.Walk(dir, func(e *statedir.Entry) error {
		if !e.Is(syscall.S_IFREG) || e.Path == file {
			return nil
		}
		f, err := e.Open()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer f.Close()
		begin := make([]byte, len(magic))
		if n, _ := f.Read(begin); n == len(magic) && string(begin) == magic {
			all = append(all, e.Path)
		}
		return nil
	})
	return all, err
}

// magic is how every database begins that has a page.
const magic = "SQLite format 3\x00"

// Load replaces the state with the payload's database and its other files.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if fi, err := os.Lstat(filepath.Join(p.Dir, file)); err != nil || !fi.Mode().IsRegular() {
		return fmt.Errorf("load %q: the snapshot has no file %q: it is not the state of a %s", in.Service, file, Type)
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
	mode := "ro&immutable=1" // nothing is made beside it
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
