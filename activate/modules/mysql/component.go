package mysql

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Suffixes of the names of a component's other databases.
const (
	fresh = ".new" // a database that is being loaded beside the state
	old   = ".old" // the tables of the state that was replaced

	making  = ".making"  // exists while the component's database is being created
	loading = ".loading" // exists while a load has not yet made the component's database

	marker = ".mark" // has the mark on MySQL
)

// journal records the progress of an exchange of tables, and describes the replaced state as long as that is kept.
type journal struct {
	Phase phase        `json:"phase,omitempty"`
	Holds string       `json:"holds,omitempty"` // digest of the state's verified facts; "" once clients may have written
	Since time.Time    `json:"since,omitzero"`  // when the old state was replaced
	Was   string       `json:"was,omitempty"`   // Holds of the old state
	Next  string       `json:"next,omitempty"`  // Holds of the incoming state
	Old   *definitions `json:"old,omitempty"`   // nil: there was none
	New   *definitions `json:"new,omitempty"`
	Aside string       `json:"aside,omitempty"` // the suffix for a damaged state
}

// phase is a step in the exchange of a component's tables. Each can be repeated after an interruption.
type phase string

const (
	toNew     phase = "to new"      // the old tables move to NAME.new, to be used again
	toOld     phase = "to old"      // the current tables move to NAME.old
	toDamaged phase = "to damaged"  // or to NAME.damaged; this is never undone
	fromNew   phase = "from new"    // the tables of NAME.new move to NAME
	backToNew phase = "back to new" // undo: they move back to NAME.new
	fromOld   phase = "from old"    // undo: the tables of NAME.old move back to NAME
)

// component is a component's databases on the server, and its journal on this node.
type component struct {
	server
	name    string
	owner   string
	path    string            // of the journal
	there   map[string]string // the marks of its existing databases, by suffix
	journal journal

	unmarked bool // its mark is to be written before it is changed
	before   bool // the database existed before the component, which will adopt it
}

// find queries the server. It returns a *dbserver.ForeignError if the database exists and is not the component's.
func (m *Module) find(ctx context.Context, in activate.Instance) (c *component, err error) {
	c = &component{server: serverOf(in.Settings), name: databaseOf(in), owner: dbserver.Owner(in)}
	c.path = filepath.Join(m.dir, "replaced", dbserver.Digest(map[string]string{in.Container + "/" + in.Service: in.StateDir})+".json")
	if c.is, c.there, err = c.survey(ctx, c.name); err != nil {
		return c, fmt.Errorf("find database %q: %w", c.name, err)
	}
	known, err := m.Knows(in)
	if err != nil {
		return c, err
	}
	if mark, ok := c.there[""]; ok {
		if c.unmarked, err = dbserver.Claim(in, c.name, mark, known); err != nil {
			return c, err
		}
		c.before = c.unmarked && !known
	}
	b, err := os.ReadFile(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &c.journal)
	}
	return c, err
}

// claim is like find, for callers that change the database. It writes a missing mark, and finishes an interrupted exchange of tables.
func (m *Module) claim(ctx context.Context, in activate.Instance) (*component, error) {
	c, err := m.find(ctx, in)
	if err == nil && c.before {
		err = dbserver.Kept(c.name)
	}
	if err == nil {
		err = c.mark(ctx)
	}
	if err != nil {
		return c, err
	}
	if c.journal.Phase == "" {
		return c, nil
	}
	if err := c.move(ctx); err != nil {
		return c, fmt.Errorf("replace database %q: %w", c.name, err)
	}
	c.there, err = c.databases(ctx, c.name)
	return c, err
}

func (c *component) mark(ctx context.Context) error {
	if !c.unmarked {
		return nil
	}
	rows, err := c.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(%s) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = %s;", managedMarkerCommentSQL, literal(c.name)))
	if err == nil && len(rows) == 1 {
		comment := strings.TrimSpace(strings.TrimSuffix(rows[0].Text(0), marked(markIn(rows[0].Text(0)))) + " " + marked(c.owner))
		_, err = c.ask(ctx, c.is.setDatabaseCommentSQL(c.name, comment))
	}
	if err != nil {
		return fmt.Errorf("mark database %q: %w", c.name, err)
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

func (c *component) has(end string) bool { _, ok := c.there[end]; return ok }

// whole reports whether the state is there, and complete.
func (c *component) whole() bool { return c.has("") && !c.has(making) && !c.has(loading) }

// lost returns an error if the state is not there.
func (c *component) lost(in activate.Instance) error {
	if c.has("") || c.has(making) {
		return nil
	}
	return &activate.LostError{Service: in.Service, What: fmt.Sprintf("the server at %s has no database %q", c.socket, c.name)}
}

func (c *component) save() error {
	b, err := json.MarshalIndent(c.journal, "", "\t")
	if err == nil {
		err = os.MkdirAll(filepath.Dir(c.path), 0o700)
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(c.path, b, 0o600)
}

// move runs the remaining phases of an exchange of tables. If one fails, it restores the old state.
func (c *component) move(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx) // the exchange is short, and must not stop halfway
	var failed error
	for c.journal.Phase != "" {
		next, err := c.step(ctx)
		if err != nil {
			switch c.journal.Phase {
			case toNew:
				next = "" // the state is untouched, but the old one is lost
				c.journal = journal{Holds: c.journal.Holds}
			case toOld:
				next = fromOld
			case fromNew:
				next = backToNew
			default:
				return errors.Join(failed, err) // it is tried again
			}
			failed = err
		}
		c.journal.Phase = next
		if err := c.save(); err != nil {
			return errors.Join(failed, err)
		}
	}
	return failed
}

func (c *component) step(ctx context.Context) (next phase, err error) {
	j := &c.journal
	switch j.Phase {
	case toNew:
		return toOld, c.moveTables(ctx, c.name+old, c.name+fresh)
	case toOld:
		if err := c.dropAll(ctx, c.name); err != nil {
			return "", err
		}
		return fromNew, c.moveTables(ctx, c.name, c.name+old)
	case toDamaged:
		return fromNew, c.setAsideDamagedDatabase(ctx)
	case fromNew:
		if err := c.dropAll(ctx, c.name+fresh); err != nil {
			return "", err
		}
		if err := c.moveTables(ctx, c.name+fresh, c.name); err != nil {
			return "", err
		}
		if err := c.settle(ctx, j.New); err != nil {
			return "", err
		}
		j.Was, j.Holds, j.Next, j.New, j.Since = j.Holds, j.Next, "", nil, time.Now().UTC()
		return "", nil
	case backToNew:
		if err := c.dropAll(ctx, c.name); err != nil {
			return "", err
		}
		return fromOld, c.moveTables(ctx, c.name, c.name+fresh)
	case fromOld:
		if j.Old == nil {
			_, err := c.ask(ctx, c.is.dropDatabaseSQL(c.name)+c.is.dropDatabaseSQL(c.name+fresh))
			return "", err
		}
		if err := c.moveTables(ctx, c.name+old, c.name); err != nil {
			return "", err
		}
		if err := c.settle(ctx, j.Old); err != nil {
			return "", err
		}
		*j = journal{Phase: j.Phase, Holds: j.Holds}
		_, err := c.ask(ctx, c.is.dropDatabaseSQL(c.name+old))
		return "", err
	}
	return "", fmt.Errorf("cannot resume an interrupted operation on the database: this Isonomia release does not know the recorded step %q", j.Phase)
}

// settle creates the definitions for tables that have moved into the component's database.
func (c *component) settle(ctx context.Context, d *definitions) error {
	define := func(s server) error {
		if err := d.put(ctx, s, c.name); err != nil {
			return err
		}
		return s.runText(ctx, c.name, d.script(s.is, true))
	}
	var err error
	if d.Own {
		err = c.asOwner(ctx, c.name, c.name, define)
	} else {
		err = define(c.server)
	}
	if err != nil {
		return err
	}
	if err := d.open(ctx, c.server, c.name); err != nil {
		return err
	}
	_, err = c.ask(ctx, c.is.dropDatabaseSQL(c.name+fresh)+c.is.dropDatabaseSQL(c.name+making)+c.is.dropDatabaseSQL(c.name+loading))
	return err
}

func listTables(database string) string {
	return "SELECT JSON_ARRAY(TABLE_NAME) FROM information_schema.TABLES WHERE TABLE_SCHEMA = " + literal(database) + " AND TABLE_TYPE <> 'VIEW';"
}

// moveTables moves unused tables from one database to another, one by one. Each move is atomic.
func (c *component) moveTables(ctx context.Context, from, to string) error {
	rows, err := c.ask(ctx, listTables(from))
	if err != nil {
		return err
	}
	var b strings.Builder
	b.WriteString("SET SESSION foreign_key_checks = 0, lock_wait_timeout = 20;\n" + c.created(to))
	for _, r := range rows {
		fmt.Fprintf(&b, "RENAME TABLE %s.%s TO %s.%[2]s;\n", identifier(from), identifier(r.Text(0)), identifier(to))
	}
	_, err = c.ask(ctx, b.String())
	return err
}

// tidy drops the state that was replaced.
func (c *component) tidy(ctx context.Context) error {
	if _, err := c.ask(ctx, c.is.dropDatabaseSQL(c.name+old)); err != nil {
		return err
	}
	c.journal.Old, c.journal.Was, c.journal.Since = nil, "", time.Time{}
	return c.save()
}

// DataDir returns the server's data directory.
func (m *Module) DataDir(ctx context.Context, in activate.Instance) (string, error) {
	rows, err := serverOf(in.Settings).ask(ctx, "SELECT JSON_ARRAY(@@datadir);")
	if err != nil || len(rows) != 1 {
		return "", errors.Join(err, errors.New("the database server does not report its data directory"))
	}
	return rows[0].Text(0), nil
}

// Replaced names the database that holds a replaced state; "" if there is none.
func (m *Module) Replaced(ctx context.Context, in activate.Instance) (string, error) {
	c, err := m.find(ctx, in)
	if err != nil || !c.has(old) || c.journal.Phase != "" {
		return "", err
	}
	return fmt.Sprintf("database %q", c.name+old), nil
}

// Tidy drops the database that holds a replaced state.
func (m *Module) Tidy(ctx context.Context, in activate.Instance) error {
	c, err := m.find(ctx, in)
	if err != nil || c.journal.Phase != "" {
		return err
	}
	return c.tidy(ctx)
}

// created returns statements that create one of the component's databases if it is missing.
func (c *component) created(database string) string {
	return c.is.createDatabaseSQL(database, marked(c.owner))
}

// A mark is in the comment of a database.
const markStart, markEnd = "[isonomia ", "]"

func marked(owner string) string {
	if owner == "" {
		return ""
	}
	return markStart + owner + markEnd
}

// markIn returns the owner that a comment names; "" if it names none.
func markIn(comment string) string {
	at := strings.LastIndex(comment, markStart)
	if at < 0 || !strings.HasSuffix(comment, markEnd) {
		return ""
	}
	return strings.TrimSuffix(comment[at+len(markStart):], markEnd)
}

// databases returns the marks of the component's existing databases, by suffix.
func (s server) databases(ctx context.Context, name string) (map[string]string, error) {
	_, all, err := s.survey(ctx, name)
	return all, err
}

// survey is like databases, and also returns what the server is.
func (s server) survey(ctx context.Context, name string) (product, map[string]string, error) {
	ends := []string{"", fresh, old, making, loading, marker}
	var names []string
	for _, end := range ends {
		names = append(names, literal(name+end))
	}
	rows, err := s.ask(ctx, productQuery+fmt.Sprintf(`SELECT JSON_ARRAY(SUBSTR(SCHEMA_NAME, CHAR_LENGTH(%s) + 1), %s) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME IN (%s);`, literal(name), managedMarkerCommentSQL, strings.Join(names, ", ")))
	if err != nil || len(rows) == 0 {
		return product{}, nil, cmp.Or(err, errNoVersion)
	}
	all := map[string]string{}
	for _, r := range rows[1:] {
		all[r.Text(0)] = markIn(r.Text(1))
	}
	return parseProductRow(rows[0]), all, nil
}
