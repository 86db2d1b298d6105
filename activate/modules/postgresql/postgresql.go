// Package postgresql is the module postgresql-database: one database on an existing PostgreSQL server.
//
// The settings, with their defaults in parentheses:
//
//	postgresqlUsername    a superuser (postgres); a root agent runs the programs as the system user of that name
//	postgresqlPassword    its password (none)
//	postgresqlPort        the server's port (5432)
//	postgresqlRuntimeDir  the directory of the server's socket (/var/run/postgresql)
//	postgresqlDatabase    the database's name (the service's name)
//	postgresqlPrograms    the directory of the client programs (the distribution's, of the server's version)
//	adopt                 whether the service takes over a database that exists already
//	locale                of a new database: ICU's, as de-DE, or the machine's, as de_DE.UTF-8 (the server's)
//	sqlRights             "database" or "server": how far the package's SQL reaches
//
// The first start runs the *.sql files of the package's root in the order of their names. Each start runs the pending
// migrations: see package migration.
package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// Type is the module's name in models.
	Type = types.PostgreSQL

	maxSchema = 64 << 20 // bytes of a *.sql file
	keepOld   = time.Hour
)

// Module keeps databases.
type Module struct {
	*registry.Registry
	busy locks.ByName // held while a database starts, stops or gets logins
}

var _ interface {
	activate.Stateful
	activate.Adopter
	activate.DataLocator
	activate.LoginSetter
	activate.SettingsFiller
	activate.ShellProvider
	activate.Tidier
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{Registry: registry.Open(dir)} }

// Prepare looks for the programs and the package's *.sql, and whether the name is free on the server, if it is there already. The
// server may be started by the same deployment.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	if n := databaseOf(in); n == "" || len(n) > maxName || strings.ContainsRune(n, 0) {
		return fmt.Errorf("database %q: its name must have 1 to %d bytes", n, maxName)
	}
	if _, err := registry.PackageFiles(in, ".sql", maxSchema); err != nil {
		return err
	}
	if _, err := runner.Find("pg_dump", serverFor(in).dirs...); err != nil {
		return err
	}
	if _, err := m.find(ctx, in); errors.As(err, new(*dbserver.ForeignError)) {
		return err
	}
	return nil
}

// Observe returns the active instances whose databases exist and allow connections.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) {
	return m.Running(func(e registry.Entry) (bool, error) {
		if e.CarrierSockets != "" {
			is, err := queryHostedDatabaseStatus(ctx, e.Instance())
			return is.open || pglocal.IsBusy(err), ctx.Err()
		}
		s := serverOf(e.Settings)
		s.system = e.System
		there, err := s.databases(ctx, databaseOf(e.Instance()))
		return err == nil && there[""].open, ctx.Err()
	})
}

// Create makes the database and loads the package's *.sql.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	c, err := m.claim(ctx, in)
	if err != nil || !c.absent() {
		return err
	}
	if in.Known {
		return c.lost(in)
	}
	options, err := c.newDatabaseOptions(ctx, in)
	if err != nil {
		return err
	}
	return m.make(ctx, in, c, options, func(name string) error {
		return registry.LoadFirst(in, migration.PostgreSQL, func(r io.Reader) error { return c.newPackageSQLRunner(in).runFile(ctx, name, r) })
	})
}

// make creates a database with options beside the state, calls fill on it, and renames it into place.
func (m *Module) make(ctx context.Context, in activate.Instance, c component, options string, fill func(name string) error) error {
	if err := m.Made(in); err != nil {
		return err
	}
	fresh := c.name + loading
	make := drop(fresh) + fmt.Sprintf("CREATE DATABASE %s TEMPLATE template0 %s;", identifier(fresh), options)
	if own := dbserver.Owner(in); own != "" {
		make += setMark(fresh, markOwner, own)
	}
	_, err := c.ask(ctx, make)
	if err != nil {
		return fmt.Errorf("make database %q: %w", c.name, err)
	}
	if err = fill(fresh); err == nil {
		_, err = c.ask(ctx, admits(fresh, false))
	}
	if err == nil {
		err = c.replace(ctx, loading)
	}
	if err != nil {
		return errors.Join(err, c.discard(context.WithoutCancel(ctx), fresh))
	}
	return nil
}

// Start makes the database reachable.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if in.CarrierSockets != "" {
		return m.startHostedDatabase(ctx, in)
	}
	if err := awaitServer(ctx, in); err != nil {
		return err
	}
	return m.start(ctx, in)
}

func (m *Module) start(ctx context.Context, in activate.Instance) error {
	defer m.busy.Lock(databaseOf(in))()
	c, err := m.find(ctx, in)
	if err == nil {
		err = c.mark(ctx) // this adopts a database that existed before
	}
	if err == nil {
		err = m.Create(ctx, in)
	}
	if err == nil {
		c, err = m.claim(ctx, in)
	}
	if halfClosed := c.has("") && !c.there[""].open; err == nil && halfClosed { // a stop or a start was cut off
		if err = c.close(ctx, in.Spec.StopGrace()); err == nil {
			c, err = m.claim(ctx, in)
		}
	}
	if err != nil {
		return err
	}
	if err := errors.Join(m.migrate(ctx, in, c), c.logins(ctx, in)); err != nil {
		return err
	}
	if err := m.Activate(in); err != nil {
		return err
	}
	var statements string
	if !c.has("") {
		statements = fmt.Sprintf("BEGIN;ALTER DATABASE %s RESET %s;ALTER DATABASE %[1]s RESET %[3]s;", identifier(c.name+stopped), markHolds, startedMarkerSetting) + rename(c.name+stopped, c.name) + "COMMIT;"
	}
	if _, err := c.ask(ctx, statements+admits(c.name, true)); err != nil {
		return fmt.Errorf("start database %q: %w", c.name, err)
	}
	return nil
}

func awaitServer(ctx context.Context, in activate.Instance) error {
	return dbserver.Await(ctx, in.Spec.ReadyWithin(), func() error {
		_, err := serverFor(in).databases(ctx, databaseOf(in))
		return err
	})
}

// Stop refuses new connections, ends the open ones, and renames the database.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if in.CarrierSockets != "" {
		return m.stopHostedDatabase(ctx, in)
	}
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	// A database that was never activated here is not ours.
	if active, err := m.IsActive(in); err != nil || !active {
		return err
	}
	return m.stop(ctx, in)
}

func (m *Module) stop(ctx context.Context, in activate.Instance) error {
	defer m.busy.Lock(databaseOf(in))()
	c, err := m.claim(ctx, in)
	switch {
	case errors.As(err, new(*dbserver.ForeignError)): // nothing of the component's is left
	case err != nil:
		return err
	case c.has(""):
		if err := c.close(ctx, in.Spec.StopGrace()); err != nil {
			return fmt.Errorf("stop database %q: %w", c.name, err)
		}
	}
	return m.Deactivate(in)
}

func (c component) close(ctx context.Context, patience time.Duration) (err error) {
	wait.Retry(ctx, patience, 50*time.Millisecond, func() bool {
		_, err = c.ask(ctx, admits(c.name, false)+fmt.Sprintf("SELECT json_build_array(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = %s;\n", literal(c.name))+
			rename(c.name, c.name+stopped))
		return err == nil
	})
	return err
}

// Delete drops the database and what it replaced, if it is garbage.
func (m *Module) Delete(ctx context.Context, in activate.Instance) error {
	there, err := serverFor(in).databases(ctx, databaseOf(in))
	if err != nil {
		return err
	}
	if len(there) > 0 {
		if err := m.Deletable(in); err != nil && in.CarrierSockets == "" { // a carried one may have been stopped on another node
			return err
		}
		c, err := m.claim(ctx, in)
		if errors.As(err, new(*dbserver.ForeignError)) {
			return m.Deleted(in) // nothing of the component's is left
		}
		if err != nil {
			return err
		}
		if c.has("") {
			return &activate.NotGarbageError{Service: in.Service, Reason: "the service's database is still in use"}
		}
		// The state is dropped last, so that the next Delete finishes an interrupted one.
		if err := errors.Join(c.discard(ctx, c.name+loading), c.dropDamagedCopies(ctx), c.tidy(ctx, time.Now().Add(time.Second))); err != nil {
			return fmt.Errorf("drop database %q: %w", c.name, err)
		}
		if err := c.discard(ctx, c.name+stopped); err != nil {
			return fmt.Errorf("drop database %q: %w", c.name, err)
		}
		had, err := c.loginsThere(ctx)
		if err != nil {
			return err
		}
		for _, role := range append(slices.Sorted(maps.Keys(had)), c.name+ownerEnd, c.loadRole("login"), c.loadRole("rights")) {
			_, _ = c.ask(ctx, fmt.Sprintf("DROP ROLE IF EXISTS %s;", identifier(role))) // unless it owns something elsewhere
		}
	}
	return m.Deleted(in)
}

// Available returns an error if the programs that the module needs are not installed. It ignores the directories that a
// service's settings name, and does not check for a running server.
func Available() error {
	_, err := runner.Find("psql", pglocal.Installed()...)
	if err == nil {
		_, err = runner.Find("pg_dump", pglocal.Installed()...)
	}
	return err
}
