package postgresql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

// Suffixes of a component's databases. Every connection names its database, so a renamed database is out of reach, even for superusers.
const (
	stopped = ".stopped"
	loading = ".loading" // being made
	old     = ".old"     // a replaced state, kept for a rollback; further ones get a number

	maxName = 63 - len(stopped) // PostgreSQL cuts longer names
)

// Marks are settings of a database. The server keeps them when the database is renamed.
const (
	markOwner = "isonomia.owner"
	markHolds = "isonomia.holds" // digest of its verified facts, or dbserver.Damaged; removed once clients may write
	markSince = "isonomia.since" // when it was replaced
)

// database is an existing database.
type database struct {
	open  bool // admits connections
	marks map[string]string
}

// component is a component's databases on the server.
type component struct {
	server
	name, owner string
	there       map[string]database // by suffix
	unmarked    []string            // those whose mark is to be written before they are changed
	before      bool                // these existed before the component, which will adopt them
}

// find queries the server. It returns a *dbserver.ForeignError if the database exists and is not the component's.
func (m *Module) find(ctx context.Context, in activate.Instance) (c component, err error) {
	c = component{server: serverFor(in), name: databaseOf(in), owner: dbserver.Owner(in)}
	if c.there, err = c.databases(ctx, c.name); err != nil {
		return c, fmt.Errorf("find database %q: %w", c.name, err)
	}
	known, err := m.Knows(in)
	if err != nil {
		return c, err
	}
	for _, end := range []string{"", stopped} {
		d, ok := c.there[end]
		if !ok {
			continue
		}
		write, err := dbserver.Claim(in, c.name+end, d.marks[markOwner], known)
		if err != nil {
			return c, err
		}
		if write {
			c.unmarked, c.before = append(c.unmarked, c.name+end), !known
		}
	}
	if _, live := c.there[""]; live && c.has(stopped) {
		return c, fmt.Errorf("find database %q: database %q exists too, and Isonomia cannot tell which of the two has the service's data", c.name, c.name+stopped)
	}
	return c, nil
}

// claim is like find, for callers that change the database. It writes missing marks.
func (m *Module) claim(ctx context.Context, in activate.Instance) (component, error) {
	c, err := m.find(ctx, in)
	if err == nil && c.before {
		err = dbserver.Kept(c.name)
	}
	if err != nil {
		return c, err
	}
	return c, c.mark(ctx)
}

func (c component) mark(ctx context.Context) error {
	for _, name := range c.unmarked {
		if _, err := c.ask(ctx, setMark(name, markOwner, c.owner)); err != nil {
			return fmt.Errorf("mark database %q: %w", name, err)
		}
	}
	return nil
}

// Adopts names the existing database that the instance will adopt; "" if there is none.
func (m *Module) Adopts(ctx context.Context, in activate.Instance) (string, error) {
	err := awaitServer(ctx, in)
	if err != nil {
		return "", err
	}
	c, err := m.find(ctx, in)
	if err != nil || !c.before {
		return "", err
	}
	return fmt.Sprintf("database %q", c.name), nil
}

func (c component) has(end string) bool { _, ok := c.there[end]; return ok }
func (c component) absent() bool        { return !c.has("") && !c.has(stopped) }

func (c component) lost(in activate.Instance) error {
	return &activate.LostError{Service: in.Service, What: fmt.Sprintf("the server at %s has no database %q", c.socket, c.name)}
}

// state returns the name of the database that is the state; "" if there is none.
func (c component) state() string {
	switch {
	case c.has(""):
		return c.name
	case c.has(stopped):
		return c.name + stopped
	}
	return ""
}

// admit calls use. If the database is not live, it allows connections to it only during the call.
func (c component) admit(ctx context.Context, name string, use func() error) error {
	if name == c.name {
		return use()
	}
	if _, err := c.ask(ctx, admits(name, true)); err != nil {
		return err
	}
	err := use()
	_, closing := c.ask(context.WithoutCancel(ctx), admits(name, false))
	return errors.Join(err, closing)
}

// replace renames the database with the suffix from to NAME.stopped, and the previous one to NAME.old or NAME.damaged, in one transaction.
func (c component) replace(ctx context.Context, from string) error {
	there, err := c.databases(ctx, c.name)
	if err != nil {
		return err
	}
	aside := ""
	if d, ok := there[stopped]; d.isDamaged() {
		aside = dbserver.DamagedSuffix(maxName+len(stopped)-len(c.name), func(end string) bool { _, taken := there[end]; return taken })
	} else if ok {
		aside = old
		for n := 2; ; n++ {
			if _, taken := there[aside]; !taken {
				break
			}
			aside = fmt.Sprintf("%s.%d", old, n)
		}
	}
	var b strings.Builder
	b.WriteString("BEGIN;")
	if aside != "" {
		b.WriteString(setMark(c.name+stopped, markSince, time.Now().UTC().Format(time.RFC3339)) + rename(c.name+stopped, c.name+aside))
	}
	b.WriteString(rename(c.name+from, c.name+stopped) + "COMMIT;")
	if _, err := c.ask(ctx, b.String()); err != nil {
		return fmt.Errorf("replace database %q: %w", c.name, err)
	}
	return nil
}

// holding returns the suffix of a database that was verified against these facts and has not been written to since.
func (c component) holding(facts map[string]string) (end string, ok bool) {
	if facts == nil {
		return "", false
	}
	want := dbserver.Digest(facts)
	for end, d := range c.there {
		if end != "" && end != loading && d.marks[markHolds] == want {
			return end, true
		}
	}
	return "", false
}

// tidy drops the databases that were replaced before a time. One that cannot be dropped only costs disk space.
func (c component) tidy(ctx context.Context, before time.Time) error {
	var all error
	for end, d := range c.there {
		if !strings.HasPrefix(end, old) {
			continue
		}
		if since, err := time.Parse(time.RFC3339, d.marks[markSince]); err != nil || since.After(before) { // without that mark it is somebody else's
			continue
		}
		all = errors.Join(all, c.discard(ctx, c.name+end))
	}
	return all
}

// DataDir returns the server's data directory.
func (m *Module) DataDir(ctx context.Context, in activate.Instance) (string, error) {
	names, err := serverFor(in).names(ctx, "SELECT json_build_array(current_setting('data_directory'));")
	return strings.Join(names, ""), err
}

// Replaced names the databases that hold replaced states; "" if there are none.
func (m *Module) Replaced(ctx context.Context, in activate.Instance) (string, error) {
	c, err := m.find(ctx, in)
	var names []string
	for end, d := range c.there {
		if strings.HasPrefix(end, old) && d.marks[markSince] != "" {
			names = append(names, fmt.Sprintf("database %q", c.name+end))
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", "), err
}

// Tidy drops the databases that hold replaced states.
func (m *Module) Tidy(ctx context.Context, in activate.Instance) error {
	c, err := m.find(ctx, in)
	if err != nil {
		return err
	}
	return c.tidy(ctx, time.Now().Add(time.Second))
}

// discard drops a database. If necessary, it first removes the subscriptions and prepared transactions that prevent that.
func (s server) discard(ctx context.Context, name string) error {
	_, err := s.ask(ctx, drop(name))
	if err == nil {
		return nil
	}
	if _, opening := s.ask(ctx, admits(name, true)); opening != nil {
		return errors.Join(err, opening)
	}
	if dissolving := s.administer(ctx, name, dissolve); dissolving != nil {
		return errors.Join(err, dissolving)
	}
	_, err = s.ask(ctx, drop(name))
	return err
}

// dissolve leaves the slot of a subscription alone: it may be another database's by now.
const dissolve = `SELECT format(action, subname) FROM pg_subscription, unnest(ARRAY['ALTER SUBSCRIPTION %I DISABLE', 'ALTER SUBSCRIPTION %I SET (slot_name = NONE)', 'DROP SUBSCRIPTION %I'])
	WITH ORDINALITY AS a (action, n) WHERE subdbid = (SELECT oid FROM pg_database WHERE datname = current_database()) ORDER BY subname, n \gexec
SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts WHERE database = current_database() \gexec
`

func drop(name string) string {
	return fmt.Sprintf(`SET client_min_messages = error;
		SELECT format('ALTER DATABASE %%I IS_TEMPLATE false', datname) FROM pg_database WHERE datname = %s AND datistemplate \gexec
		DROP DATABASE IF EXISTS %s WITH (FORCE);`, literal(name), identifier(name))
}

// rename returns statements that rename an unused database. The server refuses to rename one with prepared transactions
// (two-phase commit), though they work again under the old name. In that case the statements update pg_database directly.
func rename(from, to string) string {
	return fmt.Sprintf(`UPDATE pg_database d SET datname = %[2]s WHERE datname = %[1]s AND NOT datallowconn AND EXISTS (SELECT FROM pg_prepared_xacts WHERE database = %[1]s)
	AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE datid = d.oid);
SELECT format('ALTER DATABASE %%I RENAME TO %%I', datname, %[2]s) FROM pg_database WHERE datname = %[1]s \gexec
`, literal(from), literal(to))
}

// admits skips a database that an interrupted DROP has left invalid: it takes neither connections nor this statement.
func admits(name string, yes bool) string {
	return fmt.Sprintf("SELECT %s WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = %s AND datconnlimit = -2) \\gexec\n",
		literal(fmt.Sprintf("ALTER DATABASE %s ALLOW_CONNECTIONS %v", identifier(name), yes)), literal(name))
}

func setMark(name, mark, value string) string {
	return fmt.Sprintf("ALTER DATABASE %s SET %s = %s;", identifier(name), mark, literal(value))
}
