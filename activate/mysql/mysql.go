// Package mysql is the module mysql-database: one database on a MariaDB server that is there.
//
// Settings, with their defaults: `mysqlUsername` (root), an account that may do everything. Then `mysqlPassword` (none);
// `mysqlSocket` (/run/mysqld/mysqld.sock); `mysqlDatabase` (the component's name). `mysqlPrograms` says where to look for the
// programs first. `adopt` says whether a database that was there before is to be the component's. The first start loads *.sql of
// the package's root in the order of names, as that account, with the database as the current one. Accounts for those that depend
// on it can be made there, and get what they are granted.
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
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/locks"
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
	busy locks.ByName // databases that are started or stopped, or get logins
}

var _ activate.Stateful = (*Module)(nil)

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
	if _, err := runner.Find("mariadb-dump", s.dirs...); err != nil {
		return err
	}
	if _, err := os.Stat(s.socket); err != nil {
		return nil
	}
	if _, err := m.find(ctx, in); errors.As(err, new(*dbserver.ForeignError)) {
		return err
	}
	return s.patterns(ctx, n)
}

// Observe returns what is activated, if its server says that the database is there and complete.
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
		return fmt.Errorf("create database %q: it was loaded by halves, and must be loaded again", c.name)
	}
	if err := c.lost(in); err != nil {
		return err
	}
	files, err := registry.PackageFiles(in, ".sql", maxSchema)
	if err != nil {
		return err
	}
	if err := m.Made(in); err != nil {
		return err
	}
	if err := m.create(ctx, in, c, files); err != nil {
		return fmt.Errorf("create database %q: %w", c.name, err)
	}
	return nil
}

// create makes the database where there is none, or one that was made by halves. Until that is done, another one says
// so. Grants on it are withheld.
func (m *Module) create(ctx context.Context, in activate.Instance, c *component, files []string) error {
	own := literal(marked(c.owner))
	_, err := c.ask(ctx, hide(c.name)+fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s COMMENT = %s;", identifier(c.name+making), own))
	if err == nil {
		// A session that went on with the last one that was begun would go on with this one.
		err = c.endSessions(ctx, c.name, in.Spec.StopGrace())
	}
	if err == nil {
		_, err = c.ask(ctx, dropped(c.name)+fmt.Sprintf("CREATE DATABASE %s COMMENT = %s;", identifier(c.name), own))
	}
	if err == nil {
		err = dbserver.LoadFiles(files, func(r io.Reader) error { return c.run(ctx, c.name, r) })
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
		_, err = c.ask(ctx, dropped(c.name+making))
	}
	return err
}

// Start gives back what is granted on the database.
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
		err = c.mark(ctx) // what was there before is the component's from here on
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
	if c.journal.Holds != "" { // somebody may write from here on
		c.journal.Holds = ""
		if err := c.save(); err != nil {
			return err
		}
	}
	if err := registry.Migrate(ctx, in, migrated{c}); err != nil {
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

// Stop withholds what is granted on the database, and its events, and ends the sessions of those who had it.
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

// Delete drops the database, what it replaced and what was granted on it, if it is garbage. Accounts stay.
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
		logins, err := c.loginsThere(ctx, c.name)
		if err != nil {
			return err
		}
		accounts := account(c.name+ownerEnd, "localhost")
		helpers, err := c.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(User) FROM mysql.user WHERE INSTR(User, %s) = 1;", literal(c.name+helperMark)))
		if err != nil {
			return err
		}
		for _, r := range helpers {
			accounts += ", " + account(r.Text(0), "localhost")
		}
		for user := range logins {
			accounts += ", " + account(user, "%")
		}
		_, err = c.ask(ctx, fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s;\n", identifier(c.name+making))+dropped(c.name+fresh)+dropped(c.name+old)+dropped(c.name)+forget(c.name)+
			dropped(c.name+loading)+dropped(c.name+making)+fmt.Sprintf("DROP USER IF EXISTS %s;\n", accounts))
		if err != nil {
			return fmt.Errorf("drop database %q: %w", c.name, err)
		}
		if err := os.Remove(c.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return m.Deleted(in)
}

// Available returns why the programs that the module needs are not on this machine; nil if they are. Those that a service's
// settings name are not looked for. Whether a server runs is not asked.
func Available() error {
	_, err := runner.Find("mariadb")
	if err == nil {
		_, err = runner.Find("mariadb-dump")
	}
	return err
}
