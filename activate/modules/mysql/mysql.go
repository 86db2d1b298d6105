// Package mysql is the module mysql-database: one database on an existing MariaDB or MySQL server.
//
// The settings, with their defaults in parentheses:
//
//	mysqlUsername  an account with all privileges (root)
//	mysqlPassword  its password (none)
//	mysqlSocket    the server's socket (/run/mysqld/mysqld.sock)
//	mysqlDatabase  the database's name (the service's name)
//	mysqlPrograms  the first directory in which to look for the client programs
//	adopt          whether the service takes over a database that exists already
//	sqlRights      "database" or "server": how far the package's SQL reaches
//
// The first start runs the *.sql files of the package's root in the order of their names, in the
// database. These files may create accounts for dependent services and grant them rights.
package mysql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// Type is the module's name in models.
	Type = types.MySQL

	maxName   = 64 - len(suffix)
	maxSchema = 64 << 20 // bytes of a *.sql file
	keepOld   = time.Hour
)

// Module keeps databases.
type Module struct {
	*registry.Registry
	dir  string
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
func New(dir string) *Module { return &Module{Registry: registry.Open(dir), dir: dir} }

// Prepare looks for the programs and the package's *.sql. If the server runs already, Prepare asks it whether the name
// is free and grants can be withheld. The server may be started by the same deployment.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	n := databaseOf(in)
	if n == "" || len(n) > maxName || strings.ContainsAny(n, "\x00/\\.") || strings.HasSuffix(n, " ") {
		return fmt.Errorf("database %q: its name must have 1 to %d bytes, no dot, slash or backslash, and no space at the end", n, maxName)
	}
	if _, err := registry.PackageFiles(in, ".sql", maxSchema); err != nil {
		return err
	}
	s := serverOf(in.Settings)
	if _, err := findClient(s.dirs...); err != nil {
		return err
	}
	if _, err := os.Stat(s.socket); err != nil {
		return nil
	}
	c, err := m.find(ctx, in)
	if errors.As(err, new(*dbserver.ForeignError)) {
		return err
	}
	if err := c.checkLogins(in); err != nil {
		return err
	}
	return s.patterns(ctx, n)
}

// Observe returns the active instances whose databases exist and are complete.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) {
	return m.Running(func(e registry.Entry) (bool, error) {
		c, err := m.find(ctx, e.Instance())
		return err == nil && c.whole(), ctx.Err()
	})
}

// Create makes the database and loads the package's *.sql.
func (m *Module) Create(ctx context.Context, in activate.Instance) error {
	c, err := m.claim(ctx, in)
	if err != nil || c.whole() {
		return err
	}
	if c.has(loading) {
		return fmt.Errorf("create database %q: a restore of this database was interrupted; restore it again", c.name)
	}
	if err := c.lost(in); err != nil && in.Known {
		return err
	}
	if err := m.Made(in); err != nil {
		return err
	}
	if err := m.create(ctx, in, c); err != nil {
		return fmt.Errorf("create database %q: %w", c.name, err)
	}
	return nil
}

// create makes the database if it is absent or incomplete, with its grants withheld. Meanwhile the database NAME.making
// marks it as incomplete.
func (m *Module) create(ctx context.Context, in activate.Instance, c *component) error {
	_, err := c.ask(ctx, hide(c.name)+c.created(c.name+making))
	if err == nil {
		// A session of an interrupted creation would otherwise write into this one.
		err = c.endSessions(ctx, c.name, in.Spec.StopGrace())
	}
	if err == nil {
		_, err = c.ask(ctx, c.is.dropDatabaseSQL(c.name)+c.created(c.name))
	}
	if err == nil {
		err = registry.LoadFirst(in, migration.MySQL, func(r io.Reader) error { return c.runPackageSQLFile(ctx, in, r) })
	}
	if err == nil {
		_, err = c.ask(ctx, hide(c.name))
	}
	if err == nil {
		err = c.events(ctx, c.name, false)
	}
	if err == nil {
		err = c.endSessions(ctx, c.name, in.Spec.StopGrace())
	}
	if err == nil {
		_, err = c.ask(ctx, c.is.dropDatabaseSQL(c.name+making))
	}
	return err
}

// Start creates the database if necessary, runs its migrations, and restores its withheld grants and events.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := awaitServer(ctx, in); err != nil {
		return err
	}
	if err := m.start(ctx, in); err != nil {
		return fmt.Errorf("start database %q: %w", databaseOf(in), err)
	}
	return nil
}

func awaitServer(ctx context.Context, in activate.Instance) error {
	return dbserver.Await(ctx, in.Spec.ReadyWithin(), func() error {
		_, err := serverOf(in.Settings).databases(ctx, databaseOf(in))
		return err
	})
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
	if err != nil {
		return err
	}
	if err := c.patterns(ctx, c.name); err != nil {
		return err
	}
	if c.journal.Holds != "" { // clients may write from here on
		c.journal.Holds = ""
		if err := c.save(); err != nil {
			return err
		}
	}
	if err := registry.RunMigrations(ctx, in, migration.MySQL, migrated{c, in}); err != nil {
		return err
	}
	if err := m.Activate(in); err != nil {
		return err
	}
	if err := c.eventsWhere(ctx, c.name, true, notWithheld); err != nil { // while no service can change them
		return err
	}
	if _, err = c.ask(ctx, show(c.name)); err != nil {
		return err
	}
	if err := c.logins(ctx, in); err != nil {
		return err
	}
	return c.eventsWhere(ctx, c.name, true, "NOT "+notWithheld)
}

// Stop withholds the database's grants and events, and ends the sessions of the accounts that had the grants.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	// A database that was never activated here is not ours.
	if live, err := m.IsActive(in); err != nil || !live {
		return err
	}
	defer m.busy.Lock(databaseOf(in))()
	c, err := m.find(ctx, in)
	if errors.As(err, new(*dbserver.ForeignError)) {
		return m.Deactivate(in) // nothing of the component's is left
	}
	if err == nil {
		err = c.patterns(ctx, c.name)
	}
	if err == nil {
		_, err = c.ask(ctx, hide(c.name))
	}
	if err == nil {
		err = c.eventsWhere(ctx, c.name, false, "NOT "+notWithheld)
	}
	if err == nil { // a session keeps its rights, and could change an administrator's event
		err = c.end(ctx, sessions(c.name, "USER NOT IN (SELECT User FROM mysql.user WHERE Event_priv = 'Y')"), in.Spec.StopGrace())
	}
	if err == nil {
		err = c.events(ctx, c.name, false)
	}
	if err == nil {
		err = c.endSessions(ctx, c.name, in.Spec.StopGrace())
	}
	if err != nil {
		return fmt.Errorf("stop database %q: %w", databaseOf(in), err)
	}
	return m.Deactivate(in)
}

// Delete drops the database, its replaced state and its grants, if it is garbage. Only the accounts that the module made are dropped.
func (m *Module) Delete(ctx context.Context, in activate.Instance) error {
	there, err := serverOf(in.Settings).databases(ctx, databaseOf(in))
	if err != nil {
		return err
	}
	if len(there) > 0 {
		if err := m.Deletable(in); err != nil {
			return err
		}
		c, err := m.find(ctx, in)
		if errors.As(err, new(*dbserver.ForeignError)) {
			return m.Deleted(in) // nothing of the component's is left
		}
		if err != nil {
			return err
		}
		if err := c.dropDamagedCopies(ctx); err != nil {
			return fmt.Errorf("drop database %q: %w", c.name, err)
		}
		logins, err := c.loginsThere(ctx, c.name)
		if err != nil {
			return err
		}
		accounts := account(c.is.accountNamePrefix(c.name)+ownerEnd, "localhost")
		helpers, err := c.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(User) FROM mysql.user WHERE INSTR(User, %s) = 1;", literal(c.is.accountNamePrefix(c.name)+helperMark)))
		if err != nil {
			return err
		}
		for _, r := range helpers {
			accounts += ", " + account(r.Text(0), "localhost")
		}
		for user := range logins {
			accounts += ", " + account(user, "%")
		}
		_, err = c.ask(ctx, fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s;\n", identifier(c.name+making))+c.is.dropDatabaseSQL(c.name+fresh)+c.is.dropDatabaseSQL(c.name+old)+c.is.dropDatabaseSQL(c.name)+forget(c.name)+
			c.is.dropDatabaseSQL(c.name+loading)+c.is.dropDatabaseSQL(c.name+marker)+c.is.dropDatabaseSQL(c.name+making)+fmt.Sprintf("DROP USER IF EXISTS %s;\n", accounts))
		if err != nil {
			return fmt.Errorf("drop database %q: %w", c.name, err)
		}
		if err := os.Remove(c.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return m.Deleted(in)
}

// Available returns an error if the programs that the module needs are not installed. It ignores the directories that a
// service's settings name, and does not check for a running server.
func Available() error {
	_, err := findClient()
	return err
}
