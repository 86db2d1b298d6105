package postgresql

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// TestDump_Long dumps beside working applications, on one server.
//
//soak:postgresql
func TestDump_Long(t *testing.T) {
	t.Parallel()
	c := start(t)
	t.Run("restless", func(t *testing.T) { t.Parallel(); restless(t, c) })
	t.Run("gives way", func(t *testing.T) { t.Parallel(); givesWay(t, c) })
	t.Run("replaced", func(t *testing.T) { t.Parallel(); replacedTables(t, c) })
	t.Run("vacuum", func(t *testing.T) { t.Parallel(); vacuumFull(t, c) })
	t.Run("odd", func(t *testing.T) { t.Parallel(); oddDatabase(t, c) })
	t.Run("clients", func(t *testing.T) { t.Parallel(); otherClients(t, c) })
	t.Run("features", func(t *testing.T) { t.Parallel(); newFeatures(t, c) })
	t.Run("upgrade", func(t *testing.T) { t.Parallel(); fromOlderServer(t, c) })
	t.Run("random", func(t *testing.T) { t.Parallel(); randomUnderWrites(t, c) })
}

// psql is an application's client.
func (c *cluster) psql(t *testing.T, in activate.Instance) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", c.dir, "-U", "postgres", databaseOf(in))
	cmd.Env = []string{"PGPASSWORD=" + password, "PGAPPNAME=shop"}
	return cmd
}

// withSchema starts a database that has only what statements create.
func (c *cluster) withSchema(t *testing.T, name, statements string) (*Module, activate.Instance) {
	t.Helper()
	m, in := New(t.TempDir()), c.instance(t, name)
	in.Package = t.TempDir()
	succeed(t, m.Start(t.Context(), in))
	c.answer(t, in, statements)
	return m, in
}

func (c *cluster) answer(t *testing.T, in activate.Instance, statements string) string {
	t.Helper()
	out, err := c.sql(t.Context(), in, statements)
	succeed(t, err)
	return strings.TrimSpace(out)
}

// application opens a session that lasts until the test ends.
func application(t *testing.T, in activate.Instance) func(statements string) error {
	t.Helper()
	s := serverOf(in.Settings)
	s.application = "shop"
	session, err := connect(t.Context(), s, databaseOf(in))
	succeed(t, err)
	t.Cleanup(func() { session.end() })
	return func(statements string) error {
		_, err := session.query(statements)
		return err
	}
}

// restless has applications that switch between two states without rest. Each dump must succeed, and be that of one state.
func restless(t *testing.T, c *cluster) {
	m, in := c.withSchema(t, "restless", workplace+`; CREATE TABLE a AS SELECT 1 AS i; CREATE TABLE b AS SELECT 2 AS i; CREATE INDEX ix ON b (i);
		CREATE TABLE h (i int) PARTITION BY HASH (i); CREATE TABLE h0 PARTITION OF h FOR VALUES WITH (MODULUS 1, REMAINDER 0); INSERT INTO h VALUES (1)`)
	content := func(t *testing.T) map[string]string {
		p := dumpOf(t, m, in)
		for _, file := range []string{beforeFile, rowsFile, afterFile} {
			b, err := os.ReadFile(filepath.Join(p.Dir, file))
			succeed(t, err)
			p.Facts[file] = string(b)
		}
		return p.Facts
	}
	const swap = "ALTER SCHEMA blue RENAME TO aside; ALTER SCHEMA green RENAME TO blue; ALTER SCHEMA aside RENAME TO green"
	first := content(t)
	for _, app := range []struct{ name, forth, back string }{
		{"truncate and rewrite", "TRUNCATE b; INSERT INTO b VALUES (3); ALTER TABLE a ALTER i TYPE bigint", "ALTER TABLE a ALTER i TYPE int; TRUNCATE b; INSERT INTO b VALUES (2)"},
		{"replace a table", "CREATE TABLE n AS SELECT 5 AS j; DROP TABLE a; ALTER TABLE n RENAME TO a", "DROP TABLE a; CREATE TABLE a AS SELECT 1 AS i"},
		{"partition", "ALTER TABLE h DETACH PARTITION h0", "ALTER TABLE h ATTACH PARTITION h0 FOR VALUES WITH (MODULUS 1, REMAINDER 0)"},
		{"refresh", "REFRESH MATERIALIZED VIEW work.total WITH NO DATA; ALTER SEQUENCE work.s RESTART 9", "ALTER SEQUENCE work.s RESTART; REFRESH MATERIALIZED VIEW work.total"},
		{"view", "ALTER VIEW work.v RENAME a TO b", "ALTER VIEW work.v RENAME b TO a"},
		{"function", "ALTER FUNCTION work.f RENAME TO g; ALTER INDEX ix RENAME TO iy", "ALTER INDEX iy RENAME TO ix; ALTER FUNCTION work.g RENAME TO f"},
		{"schema and enum", swap + "; ALTER TYPE work.color RENAME VALUE 'red' TO 'pink'", "ALTER TYPE work.color RENAME VALUE 'pink' TO 'red';" + swap},
	} {
		t.Run(app.name, func(t *testing.T) {
			run := application(t, in)
			slowly := func(s string) error { return run("BEGIN;" + s + "; SELECT pg_sleep(0.005); COMMIT;") }
			succeed(t, slowly(app.forth))
			second := content(t)
			succeed(t, slowly(app.back))
			ended := make(chan error)
			go func() {
				var err error
				for err == nil {
					select {
					case ended <- nil:
						return
					default:
						err = errors.Join(slowly(app.forth), slowly(app.back))
					}
				}
				ended <- fmt.Errorf("the application: %w", err)
			}()
			defer func() { succeed(t, <-ended) }()
			if got := content(t); !maps.Equal(got, first) && !maps.Equal(got, second) {
				t.Errorf("the dump is of neither state: %v", got)
			}
		})
	}
}

// givesWay has an application that keeps a lock, and then wants more.
func givesWay(t *testing.T, c *cluster) {
	m, in := c.withSchema(t, "busy", "CREATE TABLE a (i serial); CREATE TABLE b (i int); CREATE INDEX ix ON b (i)")
	run := application(t, in)
	refused := func(words ...string) {
		t.Helper()
		dir := t.TempDir()
		_, err := dumpDatabase(t.Context(), serverOf(in.Settings), "busy", dir, activate.FilesIn(dir), 100*time.Millisecond)
		t.Log(err)
		for _, want := range words {
			if !errors.Is(err, activate.ErrBusy) || !strings.Contains(err.Error(), want) {
				t.Errorf("want ErrBusy with %q", want)
			}
		}
	}
	succeed(t, run("BEGIN; TRUNCATE b;"))
	refused("table public.b is locked by process", "application 'shop'")
	succeed(t, run("PREPARE TRANSACTION 'forgotten';"))
	refused("table public.b", "prepared transaction 'forgotten'")
	succeed(t, run("ROLLBACK PREPARED 'forgotten';"))

	for holds, wants := range map[string]string{
		"TRUNCATE b;":       "LOCK a NOWAIT; TRUNCATE a RESTART IDENTITY;", // the guard waits, and holds nothing
		"REINDEX INDEX ix;": "TRUNCATE a, b;",                              // a worker waits, and the dump begins again
	} {
		succeed(t, run("BEGIN;"+holds))
		dir, ended := t.TempDir(), make(chan error, 1)
		go func() { _, err := m.Dump(t.Context(), in, dir, false); ended <- err }()
		c.awaitRow(t, in, "SELECT pid FROM pg_stat_activity WHERE datname = 'busy' AND wait_event_type = 'Lock'")
		succeed(t, run(wants+"COMMIT;"), <-ended)
	}
}

// replacedTables has an application that replaces a table after the guard has seen it, and before the guard locks it.
func replacedTables(t *testing.T, c *cluster) {
	_, in := c.withSchema(t, "replaced", `CREATE TABLE a (); CREATE TABLE "b c" ()`)
	const replace = `DROP TABLE "b c"; CREATE TABLE "b c" (); COMMIT;`
	run := application(t, in)
	session, err := connect(t.Context(), serverOf(in.Settings), "replaced")
	succeed(t, err)
	defer session.end()
	g := schemaLockGuard{transaction: session}
	holdsSuccessor := func(when string) {
		t.Helper()
		if c.answer(t, in, `SELECT mode FROM pg_locks WHERE relation = '"b c"'::regclass AND `+inThisDatabaseSQL) != "AccessShareLock" {
			t.Errorf("the table that was replaced %s is not locked", when)
		}
	}

	succeed(t, run("BEGIN; LOCK a;"))
	ended := make(chan error, 1)
	go func() {
		_, err := g.queryFirstObject(pinned + beginLockGuardSQL + lockRelationsSQL(relationsWithRows, time.Minute))
		ended <- err
	}()
	c.awaitRow(t, in, "SELECT pid FROM pg_stat_activity WHERE datname = 'replaced' AND wait_event_type = 'Lock'")
	succeed(t, run(replace), <-ended)
	holdsSuccessor("during the pass")

	_, err = g.query("ROLLBACK;")
	succeed(t, err, run(`BEGIN; LOCK "b c";`))
	busy, err := g.queryFirstObject(beginLockGuardSQL + lockRelationsSQL(relationsWithRows, 0))
	if err != nil || busy == nil {
		t.Fatalf("no table is busy: %v", err)
	}
	succeed(t, run(replace))
	_, err = g.queryFirstObject("ROLLBACK;\n" + beginLockGuardSQL + busy.awaitLockSQL(time.Minute))
	succeed(t, err)
	holdsSuccessor("before the wait")
}

// vacuumFull rewrites a catalog after the guard has read it, and before pg_dump connects.
func vacuumFull(t *testing.T, c *cluster) {
	m, in := c.withSchema(t, "vacuumed", "CREATE TABLE done ()")
	dir := c.programs(t)
	statetest.Program(t, dir, "pg_dump", `test $# = 1 || until test "$(`+c.bin+`/psql -XAtc 'SELECT count(*) FROM done')" = 1; do sleep 0.1; done; exec `+c.bin+`/pg_dump "$@"`)
	in.Settings["postgresqlPrograms"] = dir
	to, ended := t.TempDir(), make(chan error, 1)
	go func() { _, err := m.Dump(t.Context(), in, to, false); ended <- err }()
	c.awaitRow(t, in, "SELECT pid FROM pg_locks WHERE relation = '"+lockHandshakeCatalog+"'::regclass AND "+inThisDatabaseSQL)
	c.answer(t, in, "SET lock_timeout = '1min'; VACUUM FULL pg_class; INSERT INTO done DEFAULT VALUES")
	succeed(t, <-ended)
}

func (c *cluster) awaitRow(t *testing.T, in activate.Instance, query string) {
	t.Helper()
	statetest.Await(t, query, func() error {
		if c.answer(t, in, query) == "" {
			return errors.New("no row")
		}
		return nil
	})
}

// oddDatabase has objects that are hard to lock or to count.
func oddDatabase(t *testing.T, c *cluster) {
	m, in := c.withSchema(t, "odd", `CREATE VIEW v AS SELECT 1 AS i; CREATE VIEW w AS TABLE v; CREATE OR REPLACE VIEW v AS TABLE w;
		CREATE TABLE "line
break" AS SELECT 1 AS i; CREATE TABLE h (i int) PARTITION BY HASH (i);
		CREATE EXTENSION cube; CREATE SEQUENCE its; ALTER EXTENSION cube ADD SEQUENCE its; SELECT nextval('its'); CREATE SEQUENCE s`)
	c.comesBack(t, m, in)
	p := dumpOf(t, m, in)
	if want := "postgresql " + strings.Fields(c.answer(t, in, "SHOW server_version"))[0]; p.Server != want {
		t.Errorf("the server is %q, not %q", p.Server, want)
	}
	c.answer(t, in, "SELECT nextval('s'), lo_from_bytea(0, 'x'); TRUNCATE \"line\nbreak\"")
	if q := dumpOf(t, m, in); q.Schema != p.Schema || q.Facts["sequences"] == "" {
		t.Errorf("after changes of data %+v, before %+v", q, p)
	}
	c.answer(t, in, "ALTER TABLE h ADD j int; DROP EXTENSION plpgsql")
	if dumpOf(t, m, in).Schema == p.Schema {
		t.Error("a new column is no new schema")
	}
}

func TestInventoryIsBounded(t *testing.T) {
	t.Parallel()
	const n = maxInventoryBytes / 40
	facts := func(from, step int) map[string]string {
		v, facts := newSchemaInventory(), map[string]string{}
		for i := range n {
			v.addDumpLine(fmt.Appendf(nil, "-- Name: %d; Type: BLOB; Schema: -; Owner: postgres\n", from+i*step), true)
		}
		if v.setFacts(facts, "15/15"); len(v.lines) > 0 || facts["version"] == "15/15" {
			t.Errorf("%d lines are kept; %v", len(v.lines), facts)
		}
		return facts
	}
	if up := facts(1, 1); !maps.Equal(up, facts(n, -1)) || maps.Equal(up, facts(2, 1)) {
		t.Error("the sum must depend on the objects, and not on their order")
	}
}

func FuzzCopyDump(f *testing.F) {
	f.Add("-- Name: 1; Type: BLOB; Schema: -;\nCOPY t FROM stdin;\n1\n\\.\nSELECT pg_catalog.setval('s', -5, true);\n")
	f.Fuzz(func(t *testing.T, s string) {
		var data dataTally
		objects := newSchemaInventory()
		succeed(t, copyDump(io.Discard, strings.NewReader(s), func(line []byte, start bool) { data.add(line, start); objects.addDumpLine(line, start) }))
		if data.rows > int64(strings.Count(s, "\n")+1) {
			t.Errorf("%d rows", data.rows)
		}
	})
}
