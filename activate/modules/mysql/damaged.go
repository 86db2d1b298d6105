package mysql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// The tables of a damaged database move to the database NAME.damaged. A directory beside the journal gets its definitions, and the files of the
// tables that the server cannot move. That directory also records that NAME.damaged belongs to this service.

var _ activate.Salvager = (*Module)(nil)

// Distrust makes the next Load rebuild the database, and keep the current one if it is damaged. See activate.Salvager.
func (m *Module) Distrust(ctx context.Context, in activate.Instance, damaged bool) error {
	if err := awaitServer(ctx, in); err != nil {
		return err
	}
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	c.journal.Holds, c.journal.Was = "", "" // the database that the last restore replaced is on the same disk, so it is not trusted either
	if damaged {
		c.journal.Holds = dbserver.Damaged
	}
	return c.save()
}

// Damaged describes the damaged copies of the database for the user. See activate.Salvager.
func (m *Module) Damaged(ctx context.Context, in activate.Instance) (names []string, err error) {
	c, err := m.find(ctx, in)
	if err != nil {
		return nil, err
	}
	if c.journal.Holds == dbserver.Damaged {
		names = append(names, fmt.Sprintf("database %q", c.name))
	}
	ends, err := c.listDamagedCopySuffixes()
	for _, end := range ends {
		names = append(names, fmt.Sprintf("database %q (whose files are in %s)", c.name+end, c.damagedFilesDir(end)))
	}
	return names, err
}

// DropDamaged deletes the damaged copies of the database that a restore has replaced. See activate.Salvager.
func (m *Module) DropDamaged(ctx context.Context, in activate.Instance) error {
	c, err := m.claim(ctx, in)
	if err != nil {
		return err
	}
	return c.dropDamagedCopies(ctx)
}

func (c *component) dropDamagedCopies(ctx context.Context) error {
	ends, err := c.listDamagedCopySuffixes()
	for _, end := range ends {
		if err == nil {
			err = c.dropDamagedDatabase(ctx, c.name+end)
		}
		if err == nil {
			err = os.RemoveAll(c.damagedFilesDir(end))
		}
	}
	return err
}

func (c *component) damagedFilesDir(end string) string {
	return strings.TrimSuffix(c.path, ".json") + end
}

func (c *component) listDamagedCopySuffixes() (ends []string, err error) {
	entries, err := os.ReadDir(filepath.Dir(c.path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if end, ok := strings.CutPrefix(e.Name(), filepath.Base(c.damagedFilesDir(""))); ok && strings.HasPrefix(end, dbserver.DamagedStem) {
			ends = append(ends, end)
		}
	}
	return ends, err
}

// isDamaged reports whether the database has data that a dump would miss. MariaDB does not list a table that has lost its .frm file.
func (c *component) isDamaged(ctx context.Context) bool {
	if c.journal.Holds == dbserver.Damaged {
		return true
	}
	dir, err := c.databaseDir(ctx)
	if err != nil || c.is.isMySQL() {
		return false
	}
	entries, _ := os.ReadDir(dir) // an agent that is not root cannot read the directory
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		ext := filepath.Ext(e.Name())
		table, _, _ := strings.Cut(strings.TrimSuffix(e.Name(), ext), "#")
		if !slices.Contains([]string{".ibd", ".MYD", ".MAD"}, ext) || table == "" || strings.HasPrefix(table, "FTS_") {
			return false
		}
		_, err := os.Lstat(filepath.Join(dir, table+".frm"))
		return errors.Is(err, fs.ErrNotExist)
	})
}

// routineBodiesQuery reads the bodies of a database's programs without opening its tables.
const routineBodiesQuery = `SELECT JSON_ARRAY('TRIGGER', TRIGGER_NAME, ACTION_TIMING, EVENT_MANIPULATION, EVENT_OBJECT_TABLE, ACTION_STATEMENT) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %[1]s;
SELECT JSON_ARRAY(ROUTINE_TYPE, ROUTINE_NAME, ROUTINE_DEFINITION) FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = %[1]s;
SELECT JSON_ARRAY('EVENT', EVENT_NAME, EVENT_DEFINITION) FROM information_schema.EVENTS WHERE EVENT_SCHEMA = %[1]s;`

// prepareDamagedSetAside chooses the name under which the damaged database is kept, and saves its readable definitions.
func (c *component) prepareDamagedSetAside(ctx context.Context) error {
	ends, err := c.listDamagedCopySuffixes()
	if err != nil {
		return err
	}
	all, err := c.texts(ctx, "SHOW DATABASES;")
	if err != nil {
		return err
	}
	end := dbserver.DamagedSuffix(maxName+len(suffix)-len(c.name), func(end string) bool { return slices.Contains(ends, end) || slices.Contains(all, c.name+end) })
	var defined any
	if defined, err = c.define(ctx, c.name, c.name); err != nil {
		if defined, err = c.ask(ctx, fmt.Sprintf(routineBodiesQuery, literal(c.name))); err != nil {
			defined = err.Error()
		}
	}
	b, err := json.MarshalIndent(defined, "", "\t")
	if err := errors.Join(err, os.MkdirAll(c.damagedFilesDir(end), 0o700)); err != nil {
		return err
	}
	c.journal.Phase, c.journal.Aside = toDamaged, end
	return durable.WriteFile(filepath.Join(c.damagedFilesDir(end), definitionsFile), b, 0o600)
}

// setAsideDamagedDatabase empties and drops the damaged database. No table is dropped before its files are copied.
func (c *component) setAsideDamagedDatabase(ctx context.Context) error {
	from, to := identifier(c.name), c.name+c.journal.Aside
	tables, err := c.ask(ctx, c.created(to)+listTables(c.name))
	if err != nil {
		return err
	}
	triggers, _ := c.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(EVENT_OBJECT_TABLE, TRIGGER_NAME) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %s;", literal(c.name))) // a table with triggers cannot move to another database
	var stuck error
	for _, table := range tables {
		move := "SET SESSION foreign_key_checks = 0, lock_wait_timeout = 20;\n"
		for _, trigger := range triggers {
			if trigger.Text(0) == table.Text(0) {
				move += fmt.Sprintf("DROP TRIGGER IF EXISTS %s.%s;\n", from, identifier(trigger.Text(1)))
			}
		}
		if _, err := c.ask(ctx, move+fmt.Sprintf("RENAME TABLE %s.%s TO %s.%[2]s;", from, identifier(table.Text(0)), identifier(to))); err != nil {
			stuck = errors.Join(stuck, fmt.Errorf("move table %q: %w", table.Text(0), err))
			if _, down := c.ask(ctx, "DO 0;"); down != nil {
				return stuck
			}
		}
	}
	err = c.copyDatabaseFiles(ctx, c.damagedFilesDir(c.journal.Aside))
	if hidden := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission); err != nil && (stuck != nil || !hidden) {
		return fmt.Errorf("keep the files of the damaged database: %w; the restore continues when the files can be copied, or when you have dropped the database's remaining tables", errors.Join(err, stuck))
	}
	if err := c.dropDamagedDatabase(ctx, c.name); err == nil || !strings.Contains(err.Error(), dirNotEmptyErrorPrefix) {
		return err
	}
	return c.dropLeftoverTablesAndTriggers(ctx)
}

const dirNotEmptyErrorPrefix = "ERROR 1010 "

// dropLeftoverTablesAndTriggers deletes leftovers of a dropped database that have the names of the restored tables and triggers. The server no longer
// lists their files, but still finds them by name.
func (c *component) dropLeftoverTablesAndTriggers(ctx context.Context) error {
	rows, err := c.ask(ctx, fmt.Sprintf(`SELECT JSON_ARRAY('TABLE', TABLE_NAME) FROM information_schema.TABLES WHERE TABLE_SCHEMA = %[1]s;
		SELECT JSON_ARRAY('TRIGGER', TRIGGER_NAME) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %[1]s;`, literal(c.name+fresh)))
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, r := range rows {
		fmt.Fprintf(&b, "DROP %s IF EXISTS %s.%s;\n", r.Text(0), identifier(c.name), identifier(r.Text(1)))
	}
	_, err = c.ask(ctx, b.String()+c.is.setDatabaseCommentSQL(c.name, marked(c.owner)))
	return err
}

// dropDamagedDatabase drops a damaged database. The server reports a table's damage, but each attempt deletes some of its files.
func (c *component) dropDamagedDatabase(ctx context.Context, database string) (err error) {
	const attempts = 3
	for range attempts {
		if _, err = c.ask(ctx, c.is.dropDatabaseSQL(database)); err == nil {
			break
		}
	}
	return err
}

func (c *component) databaseDir(ctx context.Context) (string, error) {
	data, err := c.texts(ctx, "SELECT @@datadir;")
	var name strings.Builder
	for _, r := range c.name {
		if r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r) || r == '_') {
			name.WriteRune(r)
		} else {
			fmt.Fprintf(&name, "@%04x", r)
		}
	}
	return filepath.Join(data[0], name.String()), err
}

// copyDatabaseFiles copies the database's files. The server supplies their path, so only files that the server's user owns are accepted.
func (c *component) copyDatabaseFiles(ctx context.Context, to string) error {
	dir, err := c.databaseDir(ctx)
	if err != nil {
		return err
	}
	var socket syscall.Stat_t
	if err := syscall.Stat(c.socket, &socket); err != nil {
		return fmt.Errorf("look at %s: %w", c.socket, err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		if err := copyIfOwnedBy(filepath.Join(dir, e.Name()), filepath.Join(to, e.Name()), socket.Uid); err != nil {
			return err
		}
	}
	return nil
}

func copyIfOwnedBy(from, to string, uid uint32) error {
	r, err := os.OpenFile(from, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer r.Close()
	var st syscall.Stat_t
	if err := syscall.Fstat(int(r.Fd()), &st); err != nil || st.Uid != uid {
		return errors.Join(err, fmt.Errorf("%s is not owned by the database server's user: %w", from, fs.ErrPermission))
	}
	durable.Sweep(to)
	return durable.Replace(to, 0o600, func(w *os.File) error {
		_, err := io.CopyN(w, r, st.Size)
		return err
	})
}
