package postgresql

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

func init() { statetest.Loads(func(marks string) activate.Stateful { return New(marks) }) }

// TestServer tries the life of a database on one server.
//
//soak:postgresql
func TestServer(t *testing.T) {
	t.Parallel()
	c := start(t)
	t.Run("group", func(t *testing.T) {
		t.Run("stop", func(t *testing.T) { t.Parallel(); stopEndsSessions(t, c) })
		t.Run("adopted", func(t *testing.T) { t.Parallel(); adopted(t, c) })
		t.Run("others", func(t *testing.T) { t.Parallel(); others(t, c) })
		t.Run("lost", func(t *testing.T) { t.Parallel(); lost(t, c) })
		t.Run("foreign", func(t *testing.T) { t.Parallel(); foreign(t, c) })
		t.Run("migrations", func(t *testing.T) {
			t.Parallel()
			in := c.instance(t, `mi"grated`)
			statetest.Migrate(t, statetest.Migrated{Module: New(t.TempDir()), In: in, Ask: func(ctx context.Context, statement string) (string, error) { return c.sql(ctx, in, statement) }})
		})
		t.Run("timeouts", func(t *testing.T) { t.Parallel(); ignoresTimeouts(t, c) })
		t.Run("socket", func(t *testing.T) { t.Parallel(); onlyTheSocket(t, c) })
		t.Run("creation", func(t *testing.T) { t.Parallel(); creationDeleted(t, c) })
	})
	crash(t, c)
}

//soak:postgresql
func TestConformance_Long(t *testing.T) {
	t.Parallel()
	conformance(t, start(t))
}

// TestServer_Long runs the matrices of faults, rights and bad data on one server.
//
//soak:postgresql
func TestServer_Long(t *testing.T) {
	t.Parallel()
	c := start(t)
	t.Run("writes", func(t *testing.T) { t.Parallel(); dumpUnderWrites(t, c) })
	t.Run("elsewhere", func(t *testing.T) { t.Parallel(); fromAnArchive(t, c) })
	t.Run("locale", func(t *testing.T) { t.Parallel(); sortsByItsLocale(t, c) })
	t.Run("pg_dump", func(t *testing.T) { t.Parallel(); fromPgDump(t, c) })
	t.Run("login", func(t *testing.T) { t.Parallel(); login(t, c) })
	t.Run("tools", func(t *testing.T) { t.Parallel(); badTools(t, c) })
	t.Run("full", func(t *testing.T) { t.Parallel(); diskFull(t, c) })
	t.Run("load", func(t *testing.T) { t.Parallel(); hostileDump(t, c) })
	t.Run("imperfect", func(t *testing.T) { t.Parallel(); imperfect(t, c) })
	t.Run("deletion", func(t *testing.T) { t.Parallel(); deletionCutOff(t, c) })
	t.Run("stop", func(t *testing.T) { t.Parallel(); stopCutOff(t, c) })
	t.Run("planted", func(t *testing.T) { t.Parallel(); planted(t, c) })
	t.Run("planted by an archive", func(t *testing.T) { t.Parallel(); plantedByArchive(t, c) })
	t.Run("planted migrations", func(t *testing.T) { t.Parallel(); plantedMigrations(t, c) })
	t.Run("random", func(t *testing.T) { t.Parallel(); atRandom(t, c) })
}

func conformance(t *testing.T, c *cluster) {
	in := c.instance(t, `st"aff-db 'x' \ ü`)
	statetest.Run(t, statetest.Subject{
		New: func(marks string) activate.Stateful { return New(marks) },
		In:  in,
		Write: func(ctx context.Context, name string) error {
			_, err := c.sql(ctx, in, "BEGIN; INSERT INTO \"my schema\".\"re cords\" (name) VALUES ("+literal(name)+"); REFRESH MATERIALIZED VIEW counted; COMMIT;")
			return err
		},
		Read: func(ctx context.Context) ([]string, error) {
			out, err := c.sql(ctx, in, "SELECT json_agg(name ORDER BY name COLLATE \"C\") FROM \"my schema\".\"re cords\"")
			var all []string
			return all, errors.Join(err, json.Unmarshal([]byte(out), &all))
		},
		Grow: func(ctx context.Context) error {
			_, err := c.sql(ctx, in, `CREATE SCHEMA later; CREATE TABLE later.t AS SELECT 1 AS x; CREATE FUNCTION later() RETURNS int LANGUAGE sql AS 'SELECT 1'; CREATE VIEW seen AS SELECT * FROM later.t;
				CREATE SEQUENCE numbers; CREATE TYPE mood AS ENUM ('good'); SELECT lo_from_bytea(0, 'large'); ALTER TABLE "my schema"."re cords" ADD note text;`)
			return err
		},
		Initial: []string{"first"},
		Damage: func(t *testing.T, p *activate.Payload) { // one row less
			path := filepath.Join(p.Dir, rowsFile)
			b, err := os.ReadFile(path)
			if i := bytes.Index(b, []byte("\n1\tfirst\n")); err == nil && i > 0 {
				err = os.WriteFile(path, append(b[:i:i], b[i+len("\n1\tfirst"):]...), 0o600)
			} else {
				t.Fatalf("no row in %s", b)
			}
			if err != nil {
				t.Fatal(err)
			}
		},
	})
	out, err := c.sql(t.Context(), activate.Instance{Service: "postgres", Settings: in.Settings}, "SELECT datname FROM pg_database WHERE datname LIKE 'st%'")
	if err != nil || out != "" {
		t.Errorf("left behind: %s %v", out, err)
	}
}

// stopEndsSessions has a superuser in the middle of a transaction.
func stopEndsSessions(t *testing.T, c *cluster) {
	in, m := c.instance(t, "sessions"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		_, err := c.sql(t.Context(), in, "BEGIN; INSERT INTO \"my schema\".\"re cords\" (name) VALUES ('lost'); SELECT pg_sleep(100); COMMIT;")
		ended <- err
	}()
	statetest.Await(t, "the session", func() error {
		out, err := c.sql(t.Context(), in, "SELECT count(*) FROM pg_stat_activity WHERE datname = 'sessions' AND query LIKE '%pg_sleep%' AND state = 'active' AND pid <> pg_backend_pid()")
		if err != nil || strings.TrimSpace(out) != "1" {
			return errors.Join(fmt.Errorf("%q are active", out), err)
		}
		return nil
	})
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("a transaction was committed while the database was stopped")
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil || p.Facts["rows.my schema.re cords"] != "1" || p.Facts["rows"] != "1" {
		t.Errorf("%+v, %v", p, err)
	}
	if err := m.Delete(t.Context(), in); err != nil {
		t.Error(err)
	}
}

// dumpUnderWrites dumps while pairs of rows are written: the facts are of the very moment of the dump.
func dumpUnderWrites(t *testing.T, c *cluster) {
	in, m := c.instance(t, "writes"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	wrote := make(chan int)
	go func() {
		n := 0
		for ; ctx.Err() == nil; n++ {
			if _, err := c.sql(ctx, in, fmt.Sprintf("INSERT INTO \"my schema\".\"re cords\" (name) VALUES ('%da'), ('%db')", n, n)); err != nil && ctx.Err() == nil {
				t.Error(err)
				break
			}
		}
		wrote <- n
	}()
	seen := map[string]bool{}
	var last activate.Payload
	statetest.Await(t, "three different dumps", func() error {
		p, err := m.Dump(ctx, in, t.TempDir(), false)
		if err != nil {
			t.Fatal(err)
		}
		if rows, _ := strconv.Atoi(p.Facts["rows"]); rows%2 != 1 {
			t.Fatalf("of no moment: %v", p.Facts)
		}
		last = p
		if seen[p.Facts["rows"]] = true; len(seen) < 3 {
			return fmt.Errorf("seen %v", seen)
		}
		return nil
	})
	cancel()
	<-wrote
	if err := errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, last), m.Verify(t.Context(), in, last)); err != nil {
		t.Error(err)
	}
}

// badTools replaces pg_dump by programs that fail in ways that a pipe would hide.
func badTools(t *testing.T, c *cluster) {
	in, m := c.instance(t, "tools"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	real := filepath.Join(c.bin, "pg_dump")
	for name, script := range map[string]string{
		"fails":      `echo connection refused >&2; exit 1`,
		"empty":      `exit 0`,
		"truncated":  real + ` "$@" | head -c 700; exit 0`,
		"in a line":  real + ` "$@" | grep -v unrestrict | head -c -9; exit 0`,
		"last lines": real + ` "$@" | head -n -8; exit 0`,
		"fails late": real + ` "$@"; exit 1`,
		"garbage":    `head -c 100000 /dev/urandom; exit 0`,
		"killed":     real + ` "$@"; kill -9 $$`,
	} {
		dir, err := os.MkdirTemp("", "pgtool")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		statetest.Program(t, dir, "pg_dump", `test $# = 1 && exec `+real+` "$1"; `+script)
		bad := in
		bad.Settings = map[string]string{"postgresqlRuntimeDir": c.dir, "postgresqlPassword": password, "postgresqlPrograms": dir}
		if p, err := m.Dump(t.Context(), bad, t.TempDir(), false); err == nil {
			t.Errorf("%s: dumped: %+v", name, p)
		} else {
			t.Log(name+":", err)
		}
	}
	if _, err := m.Dump(t.Context(), in, t.TempDir(), false); err != nil {
		t.Error(err)
	}
}

func diskFull(t *testing.T, c *cluster) {
	in, m := c.instance(t, "full"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := c.sql(t.Context(), in, "CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 2000)"); err != nil {
		t.Fatal(err)
	}
	if p, err := m.Dump(t.Context(), in, statetest.SmallDisk(t, "1m"), false); err == nil {
		t.Errorf("dumped: %+v", p)
	} else {
		t.Log(err)
	}
}

// hostileDump loads a dump that wants to run a program where it is loaded, and one that fails in the middle: the old
// state stays.
func hostileDump(t *testing.T, c *cluster) {
	in, m := c.instance(t, "hostile"), New(t.TempDir())
	if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(p.Dir, beforeFile)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p.Facts["rows"] += "0" // it is not what there is
	mark := filepath.Join(c.dir, "mark")
	for _, line := range []string{"\\unrestrict isonomia\n\\! touch " + mark, "\\! touch " + mark, "SELECT 1/0;", "\\connect postgres"} {
		bad := bytes.Replace(b, []byte("SET statement_timeout = 0;"), []byte(line), 1)
		if bytes.Equal(bad, b) {
			t.Fatal("nothing replaced")
		}
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := m.Load(t.Context(), in, p); err == nil {
			t.Errorf("%q was loaded", line)
		} else {
			t.Log(err)
		}
		if _, err := os.Stat(mark); err == nil {
			t.Errorf("%q ran a program", line)
		}
	}
	p.Facts["rows"] = strings.TrimSuffix(p.Facts["rows"], "0")
	if err := m.Verify(t.Context(), in, p); err != nil {
		t.Errorf("the old state is not there: %v", err)
	}
}

// hard is what a dump cannot say in its own order, or that the server does not let go, or that pg_dump leaves out.
const hard = `
CREATE TABLE word (w text PRIMARY KEY); INSERT INTO word VALUES ('a'), ('gone');
CREATE FUNCTION known(text) RETURNS bool LANGUAGE sql STABLE AS 'SELECT EXISTS (SELECT FROM word WHERE w = $1)';
CREATE TABLE entry (w text CHECK (known(w))); INSERT INTO entry VALUES ('a'), ('gone'); DELETE FROM word WHERE w = 'gone';
CREATE FUNCTION f1(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower($1)';
CREATE FUNCTION f2(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT public.f1($1)'; CREATE INDEX nested ON word (f2(w));
CREATE MATERIALIZED VIEW seen AS SELECT f2(w) FROM word;
CREATE OR REPLACE FUNCTION f2(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT f1($1)';
CREATE TABLE parent (a int); CREATE TABLE child (b int, c float8) INHERITS (parent); ALTER TABLE parent ADD d money; INSERT INTO child VALUES (1, 2, 0.1, 3);
CREATE TABLE status (s varchar CHECK (s IN ('new', 'old')), at timestamptz DEFAULT now(), "t" xml, g int GENERATED ALWAYS AS (1) STORED); INSERT INTO status VALUES ('new');
SELECT lo_from_bytea(0, '\x000001'); SELECT setval('"my schema"."re cords_id_seq"', 77);
CREATE SUBSCRIPTION "from afar" CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false, slot_name = NONE);
ALTER DATABASE imperfect SET search_path = "my schema", public; ALTER DATABASE imperfect SET default_transaction_read_only = on; ALTER DATABASE imperfect SET app.tenant = 'it''s';
ALTER ROLE "the app's of imperfect" IN DATABASE imperfect SET work_mem = '4096kB'; COMMENT ON DATABASE imperfect IS 'ours';
REVOKE CONNECT ON DATABASE imperfect FROM PUBLIC; GRANT CREATE ON DATABASE imperfect TO "the app's of imperfect" WITH GRANT OPTION;
`

// imperfect restores such a database as it was, and then goes back to what was replaced: that needs no second load.
func imperfect(t *testing.T, c *cluster) {
	in, m := c.instance(t, "imperfect"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := c.sql(t.Context(), in, hard); err != nil {
		t.Fatal(err)
	}
	said := func() string { // by the server's own client
		t.Helper()
		out, err := c.sql(t.Context(), in, `SELECT pg_get_indexdef('public.nested'::regclass), (SELECT count(*) FROM public.entry), (SELECT c || d::text || a || b FROM public.child),
			(SELECT last_value FROM "my schema"."re cords_id_seq"), (SELECT string_agg(lo_get(oid)::text, '') FROM pg_largeobject_metadata), current_setting('app.tenant'), current_setting('search_path'),
			(SELECT datacl::text || shobj_description(oid, 'pg_database') FROM pg_database WHERE datname = current_database()), (SELECT f2 FROM public.seen), (SELECT proconfig FROM pg_proc WHERE proname = 'f2'),
			(SELECT setconfig FROM pg_db_role_setting WHERE setrole <> 0 AND setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database())), (SELECT count(*) FROM pg_subscription WHERE subdbid = (SELECT oid FROM pg_database WHERE datname = current_database()))`)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	first := said()
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.sql(t.Context(), in, "SET default_transaction_read_only = off; INSERT INTO public.word VALUES ('later'); BEGIN; INSERT INTO public.word VALUES ('prepared'); PREPARE TRANSACTION 'x'"); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	later, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	if got := said(); got != first {
		t.Errorf("restored is\n%s, not\n%s", got, first)
	}
	if _, err := c.sql(t.Context(), in, "INSERT INTO public.entry VALUES ('not known')"); err == nil {
		t.Error("what is restored checks nothing")
	}
	later.Dir = "/nonexistent"
	if err := errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, later), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	if out, err := c.sql(t.Context(), in, "COMMIT PREPARED 'x'; SELECT count(*) FROM public.word"); err != nil || out != "3\n" {
		t.Errorf("gone back to %q, %v", out, err)
	}
	if err := errors.Join(m.Stop(t.Context(), in), m.Delete(t.Context(), in)); err != nil {
		t.Error(err)
	}
}

// others has two systems that want one database, and somebody who had one before them.
func others(t *testing.T, c *cluster) {
	in, m := c.instance(t, "others"), New(t.TempDir())
	other, n := in, New(t.TempDir())
	other.System, other.StateDir = "staging", t.TempDir()
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"prepared": n.Prepare(t.Context(), other), "started": n.Start(t.Context(), other), "loaded": n.Load(t.Context(), other, activate.Payload{})} {
		if !errors.As(err, new(*dbserver.ForeignError)) || !strings.Contains(err.Error(), "system default") {
			t.Errorf("%s by another system: %v", what, err)
		}
	}
	s := serverOf(in.Settings)
	if _, err := s.ask(t.Context(), "ALTER DATABASE others RESET ALL;"); err != nil { // as an earlier release left it
		t.Fatal(err)
	}
	if err := n.Prepare(t.Context(), other); !errors.As(err, new(*dbserver.ForeignError)) {
		t.Errorf("prepared for what has no mark: %v", err)
	}
	if _, err := m.Dump(t.Context(), in, t.TempDir(), false); err != nil {
		t.Fatal(err)
	}
	there, err := s.databases(t.Context(), "others")
	if err != nil || there[""].marks[markOwner] != "c/default/others" {
		t.Errorf("at the first contact %v, %v", there, err)
	}
	if _, err := s.ask(t.Context(), "ALTER DATABASE others RESET ALL;"); err != nil {
		t.Fatal(err)
	}
	other.Settings = c.settings()
	other.Settings["adopt"] = "true"
	if err := errors.Join(n.Prepare(t.Context(), other), n.Start(t.Context(), other)); err != nil {
		t.Errorf("adopted: %v", err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Error(err)
	}
	if _, err := c.sql(t.Context(), in, "SELECT 1"); err != nil {
		t.Errorf("stopped for its former owner: %v", err)
	}
}

// adopted has a database that was there before, and is to be the component's. Another one looks like something that a restore left.
func adopted(t *testing.T, c *cluster) {
	in := c.instance(t, "adopted")
	in.Settings["adopt"] = "true"
	s := serverOf(in.Settings)
	if _, err := s.ask(t.Context(), `CREATE DATABASE adopted; CREATE DATABASE "adopted.old";`); err != nil {
		t.Fatal(err)
	}
	if err := s.run(t.Context(), "adopted", strings.NewReader("CREATE TABLE t AS SELECT 7 AS seven;")); err != nil {
		t.Fatal(err)
	}
	m := New(t.TempDir())
	statetest.Adopted(t, m, in, func() bool {
		there, err := s.databases(t.Context(), "adopted")
		if err != nil {
			t.Fatal(err)
		}
		return there[""].marks[markOwner] != ""
	})
	if err := m.Tidy(t.Context(), in); err != nil {
		t.Error(err)
	}
	if there, err := s.databases(t.Context(), "adopted"); err != nil || len(there) != 2 {
		t.Errorf("there are %v, %v", there, err)
	}
}

// lost has a database that is dropped behind the module's back: nothing begins anew in its place, and a payload brings it back.
func lost(t *testing.T, c *cluster) {
	in, m := c.instance(t, "lost"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := serverOf(in.Settings).ask(t.Context(), "DROP DATABASE lost WITH (FORCE);"); err != nil {
		t.Fatal(err)
	}
	in.Attempt, in.Known = 2, true
	if err := m.Start(t.Context(), in); !errors.As(err, new(*activate.LostError)) {
		t.Errorf("started: %v", err)
	}
	if err := errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
		t.Error(err)
	}
}

// foreign has a database of the component's name that nobody of ours made.
func foreign(t *testing.T, c *cluster) {
	in, m := c.instance(t, "foreign"), New(t.TempDir())
	if _, err := serverOf(in.Settings).ask(t.Context(), "CREATE DATABASE \"foreign\";"); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Error(err)
	}
	if err := m.Delete(t.Context(), in); !errors.As(err, new(*activate.NotGarbageError)) {
		t.Errorf("deleted: %v", err)
	}
	if out, err := c.sql(t.Context(), in, "SELECT 1"); err != nil || out != "1\n" {
		t.Errorf("%q %v", out, err)
	}
}

// deletionCutOff ends a deletion after each of its statements, with what a load left behind by halves: the next one
// finishes it.
func deletionCutOff(t *testing.T, c *cluster) {
	in, m := c.instance(t, "deletion"), New(t.TempDir())
	if err := os.Remove(filepath.Join(in.Package, "01-schema.sql")); err != nil { // its role would be there already
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(in.Package, "02-data.sql"), nil, 0o400); err != nil {
		t.Fatal(err)
	}
	s := serverOf(in.Settings)
	for n := range 5 {
		if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.ask(t.Context(), `CREATE DATABASE "deletion.loading"; CREATE DATABASE "deletion.old";`+setMark("deletion.old", markSince, "2020-02-20T20:20:20Z")); err != nil {
			t.Fatal(err)
		}
		bad := in
		bad.Settings = c.settings()
		bad.Settings["postgresqlPrograms"] = c.programs(t)
		// Each statement is a line then; those that are no deletion go through.
		statetest.Program(t, bad.Settings["postgresqlPrograms"], "psql", `sed 's/; */;\n/g' > /tmp/in; if grep -q DROP /tmp/in; then head -n `+fmt.Sprint(n)+` /tmp/in > /tmp/cut; `+
			filepath.Join(c.bin, "psql")+` "$@" < /tmp/cut; exit 1; else exec `+filepath.Join(c.bin, "psql")+` "$@" < /tmp/in; fi`)
		if err := m.Delete(t.Context(), bad); err == nil {
			t.Fatalf("cut off after %d statements: nothing said", n)
		}
		left, err := s.databases(t.Context(), "deletion")
		if _, there := left[stopped]; err != nil || !there { // it goes last
			t.Fatalf("cut off after %d statements: %v are left (%v)", n, left, err)
		}
		if err := m.Delete(t.Context(), in); err != nil {
			t.Fatalf("cut off after %d statements: %v", n, err)
		}
		if left, err := s.databases(t.Context(), "deletion"); err != nil || len(left) > 0 {
			t.Fatalf("%v are left (%v)", left, err)
		}
		if list, err := m.Garbage(t.Context()); err != nil || len(list) > 0 {
			t.Fatalf("%+v, %v", list, err)
		}
	}
}

// creationDeleted has what a creation left that did not come to its end.
func creationDeleted(t *testing.T, c *cluster) {
	in, m := c.instance(t, "creation"), New(t.TempDir())
	s := serverOf(in.Settings)
	if err := m.Made(in); err != nil {
		t.Fatal(err)
	}
	if _, err := s.ask(t.Context(), `CREATE DATABASE "creation.loading";`); err != nil {
		t.Fatal(err)
	}
	if err := m.Delete(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if left, err := s.databases(t.Context(), "creation"); err != nil || len(left) > 0 {
		t.Errorf("%v are left (%v)", left, err)
	}
}

// crash kills the server in the middle of a dump.
func crash(t *testing.T, c *cluster) {
	in, m := c.instance(t, "crash"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	// pg_dump says what it has to say once the server is gone.
	dir := c.programs(t)
	statetest.Program(t, dir, "pg_dump", `test $# = 1 && exec `+filepath.Join(c.bin, "pg_dump")+` "$1"
		all=$(`+filepath.Join(c.bin, "pg_dump")+` "$@"); `+filepath.Join(c.bin, "psql")+` -c 'CREATE TABLE dumped ()'; while `+filepath.Join(c.bin, "pg_isready")+` -q; do sleep 0.02; done; echo "$all"`)
	in.Settings["postgresqlPrograms"] = dir
	ended := make(chan error)
	go func() {
		p, err := m.Dump(t.Context(), in, t.TempDir(), false)
		if err == nil {
			err = fmt.Errorf("dumped: %+v", p)
		} else {
			t.Log(err)
			err = nil
		}
		ended <- err
	}()
	statetest.Await(t, "pg_dump", func() error { _, err := c.sql(t.Context(), in, "SELECT FROM dumped"); return err })
	c.kill()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	// Down, it is not observed; up again, it is.
	if list, err := m.Observe(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("observed %+v, %v", list, err)
	}
	if _, err := m.Dump(t.Context(), in, t.TempDir(), false); err == nil {
		t.Error("dumped without a server")
	}
	in.Spec.StartDeadline = time.Millisecond
	if err := m.Start(t.Context(), in); err == nil {
		t.Error("started without a server")
	} else {
		t.Log(err)
	}
	c.run(t)
	if list, err := m.Observe(t.Context()); err != nil || len(list) != 1 {
		t.Errorf("observed %+v, %v", list, err)
	}
}

func FuzzCount(f *testing.F) {
	f.Add(`["snapshot", "1"]` + "\n" + `["role", "a", true]` + "\n" + `["rows", "t", 3]` + "\n" + `["end"]`)
	f.Fuzz(func(t *testing.T, s string) {
		x := transaction{lines: bufio.NewScanner(strings.NewReader(s))}
		_, _, _ = x.look()
	})
}

// TestLarge prints what a dump and a load of a larger database cost, and that nothing changed is nothing new.
//
//soak:large
func TestLarge(t *testing.T) {
	soak.Only(t)
	c := start(t)
	in, m := c.instance(t, "large"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := c.sql(t.Context(), in, "CREATE TABLE big AS SELECT i, md5(i::text) || repeat(md5(i::text), 2) AS t FROM generate_series(1, 1000000) i"); err != nil {
		t.Fatal(err)
	}
	var trees []map[string]string
	for range 2 {
		began := time.Now()
		p, err := m.Dump(t.Context(), in, t.TempDir(), false)
		if err != nil {
			t.Fatal(err)
		}
		size, _ := exec.Command("du", "-sh", p.Dir).Output()
		t.Logf("dump %s in %v", size, time.Since(began))
		trees = append(trees, statetest.Tree(t, p.Dir))
		if len(trees) == 2 {
			began = time.Now()
			if err := errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p)); err != nil {
				t.Fatal(err)
			}
			t.Logf("stop, load and verify in %v", time.Since(began))
		}
	}
	if trees[0][rowsFile] != trees[1][rowsFile] {
		t.Error("unchanged, and different")
	}
}

// login has services that use the database, and may do nothing that only administrators do.
func login(t *testing.T, c *cluster) {
	in, m := c.instance(t, "lo gin"), New(t.TempDir())
	ask := func(user, password, statements string) error {
		cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", c.dir, "-U", user, "-d", "lo gin", "-c", statements)
		cmd.Env = []string{"PGPASSWORD=" + password}
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w: %s", statements, err, out)
		}
		return err
	}
	statetest.Logins(t, m, in, ask, statetest.Uses{Make: "CREATE TABLE own (a int)",
		Use:    `INSERT INTO "my schema"."re cords" (name) VALUES (gen_random_uuid()); ALTER TABLE own ADD COLUMN b int; ALTER TABLE own DROP COLUMN b; SELECT nothing()`,
		Barred: []string{"CREATE ROLE x", "CREATE DATABASE x", "COPY (SELECT 1) TO PROGRAM 'true'", "SET ROLE postgres"}})
}

// stopCutOff starts a database that refuses connections, and was not renamed.
func stopCutOff(t *testing.T, c *cluster) {
	m, in, service, _ := c.used(t, "halfway")
	addMigration(t, in)
	c.query(t, "postgres", admits(databaseOf(in), false))
	succeed(t, m.Start(t.Context(), in))
	succeed(t, service("SELECT FROM migrated"))
}

// ignoresTimeouts has a database whose own settings end idle sessions.
func ignoresTimeouts(t *testing.T, c *cluster) {
	s := serverOf(c.settings())
	_, err := s.ask(t.Context(), "CREATE DATABASE hurried; ALTER DATABASE hurried SET idle_session_timeout = '1h';")
	succeed(t, err, s.administer(t.Context(), "hurried", "SELECT 1 / (current_setting('idle_session_timeout') = '0')::int;"))
}
