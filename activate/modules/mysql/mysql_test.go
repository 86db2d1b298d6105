package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

func init() { statetest.Loads(func(marks string) activate.Stateful { return New(marks) }) }

// TestServer tries the life of a database on one server.
//
//soak:mysql
func TestServer(t *testing.T) {
	t.Parallel()
	d := start(t)
	t.Run("group", func(t *testing.T) {
		t.Run("stop", func(t *testing.T) { t.Parallel(); stopEndsSessions(t, d) })
		t.Run("adopted", func(t *testing.T) { t.Parallel(); adopted(t, d) })
		t.Run("others", func(t *testing.T) { t.Parallel(); others(t, d) })
		t.Run("foreign", func(t *testing.T) { t.Parallel(); foreign(t, d) })
		t.Run("migrations", func(t *testing.T) {
			t.Parallel()
			in := d.instance(t, "migrated")
			statetest.Migrate(t, statetest.Migrated{Module: New(t.TempDir()), In: in, Halves: true, Ask: func(ctx context.Context, statement string) (string, error) { return d.sql(ctx, in, statement) }})
		})
		t.Run("shell", func(t *testing.T) { t.Parallel(); closedShell(t, d) })
		t.Run("patterns", func(t *testing.T) { t.Parallel(); patterns(t, d) })
	})
	twoAgents(t, d)
	largeValue(t, d)
	crash(t, d)
}

//soak:mysql
func TestConformance_Long(t *testing.T) {
	t.Parallel()
	conformance(t, start(t))
}

// TestServer_Long runs the matrices of faults, rights and bad data on one server.
//
//soak:mysql
func TestServer_Long(t *testing.T) {
	t.Parallel()
	d := start(t)
	t.Run("elsewhere", func(t *testing.T) { t.Parallel(); fromAnArchive(t, d) })
	t.Run("mysqldump", func(t *testing.T) { t.Parallel(); fromMysqldump(t, d) })
	t.Run("login", func(t *testing.T) { t.Parallel(); login(t, d) })
	t.Run("writes", func(t *testing.T) { t.Parallel(); dumpUnderWrites(t, d) })
	t.Run("tools", func(t *testing.T) { t.Parallel(); badTools(t, d) })
	t.Run("full", func(t *testing.T) { t.Parallel(); diskFull(t, d) })
	t.Run("halves", func(t *testing.T) { t.Parallel(); halves(t, d) })
	t.Run("remnant", func(t *testing.T) { t.Parallel(); remnant(t, d) })
	t.Run("imperfect", func(t *testing.T) { t.Parallel(); imperfect(t, d) })
	t.Run("hostile", func(t *testing.T) { t.Parallel(); hostile(t, d); feigned(t, d) })
	t.Run("deletion", func(t *testing.T) { t.Parallel(); deletionCutOff(t, d) })
	t.Run("random", func(t *testing.T) { t.Parallel(); atRandom(t, d) })
}

// twoAgents has one agent end its load while the load of another one is about to connect. It needs the server to itself.
func twoAgents(t *testing.T, d *daemon) {
	one := serverOf(d.settings())
	other := one
	other.socket = d.dir + "/./s" // counted apart, as in another process
	limitIs := func(when, want string) {
		t.Helper()
		if got, err := one.texts(t.Context(), "SELECT @@GLOBAL.max_allowed_packet"); err != nil || got[0] != want {
			t.Errorf("%s, the limit is %v, not %s: %v", when, got, want, err)
		}
	}
	if _, err := one.ask(t.Context(), "SET GLOBAL max_allowed_packet = 16777216;"); err != nil {
		t.Fatal(err)
	}
	first, second := one.allowLargePackets(t.Context()), other.allowLargePackets(t.Context())
	first()
	limitIs("during the other agent's load", strconv.Itoa(maxPacket))
	second()
	one.allowLargePackets(t.Context())()
	limitIs("after a load alone", "16777216")
}

// largeValue has a value that is beyond the server's max_allowed_packet once it is quoted. It needs the server to itself.
func largeValue(t *testing.T, d *daemon) {
	s := serverOf(d.instance(t, "large_value").Settings)
	if _, err := s.ask(t.Context(), "CREATE DATABASE large_value; CREATE TABLE large_value.t (big LONGBLOB) ENGINE=MyISAM; INSERT INTO large_value.t VALUES (REPEAT(x'00', 9000000)); "+
		"SET GLOBAL max_allowed_packet = 16777216;"); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	read := func() (map[string]string, error) {
		at, err := s.openConsistentView(t.Context(), "large_value", 1, idleLockWaitSeconds)
		if err != nil {
			t.Fatal(err)
		}
		defer at.close()
		return at.dumpRowsAndFacts(&out)
	}
	if _, err := read(); err == nil || !strings.Contains(err.Error(), "max_allowed_packet") {
		t.Errorf("a dump with NULL in the value's place: %v", err)
	}

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	defer s.allowLargePackets(cancelled)()
	defer s.allowLargePackets(t.Context())()
	out.Reset()
	sum := byProduct("133922607300571879", "617808005096939706") // as in snapshots of earlier releases
	if facts, err := read(); err != nil || out.Len() < 9000000 || facts["data.t"] != sum {
		t.Errorf("beside a caller that was cancelled, the dump has %d bytes and the facts %v: %v", out.Len(), facts, err)
	}
}

// define is like sql, for triggers and functions, which a server with a binary log refuses to a service.
func (d *daemon) define(ctx context.Context, in activate.Instance, statements string) error {
	defer serverOf(in.Settings).overrideGlobalVariables(ctx, trustFunctionCreatorsVar)()
	_, err := d.sql(ctx, in, statements)
	return err
}

func conformance(t *testing.T, d *daemon) {
	in := d.instance(t, "st_a`ff-db 'x' ü")
	statetest.Run(t, statetest.Subject{
		New: func(marks string) activate.Stateful { return New(marks) },
		In:  in,
		Write: func(ctx context.Context, name string) error {
			_, err := d.sql(ctx, in, "INSERT INTO `re \"cords` (name) VALUES ("+literal(name)+");")
			return err
		},
		Read: func(ctx context.Context) ([]string, error) {
			out, err := d.sql(ctx, in, "SELECT HEX(name) FROM names;")
			var all []string
			for hex := range strings.FieldsSeq(out) {
				var b []byte
				if _, err := fmt.Sscanf(hex, "%X", &b); err != nil {
					return nil, err
				}
				all = append(all, string(b))
			}
			slices.Sort(all)
			return all, err
		},
		Grow: func(ctx context.Context) error {
			return d.define(ctx, in, "CREATE TABLE later AS SELECT 1 AS x; CREATE VIEW seen AS SELECT * FROM later; CREATE FUNCTION one() RETURNS INT RETURN 1; CREATE TRIGGER t BEFORE INSERT ON later FOR EACH ROW SET NEW.x = 2; ALTER TABLE `re \"cords` ADD note TEXT;")
		},
		Initial: []string{"first"},
		Damage: func(t *testing.T, p *activate.Payload) { // another row
			path := filepath.Join(p.Dir, rowsFile)
			b, err := os.ReadFile(path)
			bad := bytes.Replace(b, []byte("'first'"), []byte("'First'"), 1)
			if bytes.Equal(bad, b) {
				t.Fatalf("no row in %s", b)
			}
			if err := errors.Join(err, os.WriteFile(path, bad, 0o600)); err != nil {
				t.Fatal(err)
			}
		},
	})
	rows, err := serverOf(in.Settings).ask(t.Context(), "SELECT JSON_ARRAY(Db) FROM mysql.db WHERE Db LIKE 'st%' UNION SELECT JSON_ARRAY(SCHEMA_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME LIKE 'st%';")
	if err != nil || len(rows) != 0 {
		t.Errorf("left behind: %v %v", rows, err)
	}
}

// stopEndsSessions has a session in the middle of a transaction, that uses another database.
func stopEndsSessions(t *testing.T, d *daemon) {
	in, m := d.instance(t, "sessions"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		_, err := d.sql(t.Context(), in, "USE information_schema; BEGIN; INSERT INTO sessions.`re \"cords` (name) VALUES ('lost'); SELECT SLEEP(100), '😀'; COMMIT;")
		ended <- err
	}()
	d.awaitStatement(t, "SELECT SLEEP(100)")
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("a transaction was committed while the database was stopped")
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil || p.Facts["rows.re \"cords"] != "1" || p.Facts["rows"] != "1" || p.Facts["tables"] != "2" {
		t.Errorf("%+v, %v", p, err)
	}
	if err := m.Delete(t.Context(), in); err != nil {
		t.Error(err)
	}
}

// dumpUnderWrites dumps while pairs of rows are written: each dump is of one moment.
func dumpUnderWrites(t *testing.T, d *daemon) {
	in, m := d.instance(t, "writes"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	wrote := make(chan int)
	go func() {
		n := 0
		for ; ctx.Err() == nil; n++ {
			if _, err := d.sql(ctx, in, fmt.Sprintf("INSERT INTO `re \"cords` (name) VALUES ('%da'), ('%db');", n, n)); err != nil && ctx.Err() == nil {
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

// withSessions returns an instance whose sessions run a script instead of the client, which it has as $client.
func withSessions(t *testing.T, d *daemon, in activate.Instance, script string) activate.Instance {
	client := tool("mariadb")
	in.Settings = d.settings()
	in.Settings["mysqlPrograms"] = t.TempDir()
	statetest.Program(t, in.Settings["mysqlPrograms"], filepath.Base(client), "client="+client+`; case "$*" in *--unbuffered*) ;; *) exec $client "$@";; esac; `+script)
	return in
}

// badTools replaces the client by programs that fail in ways that a pipe would hide.
func badTools(t *testing.T, d *daemon) {
	in, m := d.instance(t, "tools"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	const real = "$client"
	for name, script := range map[string]string{
		"fails":      `echo connection refused >&2; exit 1`,
		"empty":      `exit 0`,
		"truncated":  real + ` "$@" | sed -u '/^(\t/,$d'; exit 0`,
		"in a line":  real + ` "$@" | sed -u 's/^\[end$/[e/'; exit 0`,
		"last lines": real + ` "$@" | sed -u '/^\[end$/d'; exit 0`,
		"fails late": real + ` "$@"; exit 1`,
		"garbage":    `head -c 100000 /dev/urandom; exit 0`,
		"killed":     real + ` "$@"; kill -9 $$`,
	} {
		bad := withSessions(t, d, in, script)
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

func diskFull(t *testing.T, d *daemon) {
	in, m := d.instance(t, "full"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := d.sql(t.Context(), in, "CREATE TABLE big AS SELECT REPEAT('x', 2000000) AS t;"); err != nil {
		t.Fatal(err)
	}
	if p, err := m.Dump(t.Context(), in, statetest.SmallDisk(t, "1m"), false); err == nil {
		t.Errorf("dumped: %+v", p)
	} else {
		t.Log(err)
	}
}

// halves lets a creation and loads fail in the middle. The one is done anew by the next start; the others change nothing.
func halves(t *testing.T, d *daemon) {
	in, m := d.instance(t, "halves"), New(t.TempDir())
	oops := filepath.Join(in.Package, "02-oops.sql")
	if err := os.WriteFile(oops, []byte("SELECT oops;"), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := m.Start(t.Context(), in); err == nil || !strings.Contains(err.Error(), filepath.Base(oops)) {
		t.Fatalf("started: %v", err)
	}
	if p, err := m.Dump(t.Context(), in, t.TempDir(), true); err == nil {
		t.Errorf("dumped: %+v", p)
	}
	if err := os.Remove(oops); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	p.Facts["rows"] += "0" // it is not what there is
	path := filepath.Join(p.Dir, rowsFile)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	mark := filepath.Join(d.dir, "mark")
	for _, line := range []string{"SELECT oops;", "\\! touch " + mark + "\nSELECT oops;", "system touch " + mark + "\n;", ""} {
		if err := os.WriteFile(path, append([]byte(line+"\n"), good...), 0o600); err != nil {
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
	if err := errors.Join(m.Verify(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
		t.Fatalf("the old state is not there: %v", err)
	}
	if _, err := d.sql(t.Context(), in, "INSERT INTO `re \"cords` (name) VALUES ('second');"); err != nil {
		t.Error(err)
	}
}

// remnant has a session of a load that was cut off, which is about to write more: not into what the next load makes.
func remnant(t *testing.T, d *daemon) {
	in, m := d.instance(t, "remnant"), New(t.TempDir())
	if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	s := serverOf(in.Settings)
	path := filepath.Join(p.Dir, rowsFile)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	// The session holds a lock for as long as it lives. The load adds the row that the session could write by then.
	late := "INSERT INTO `re \"cords` (name) SELECT 'late' FROM DUAL WHERE IS_USED_LOCK('remnant') IS NOT NULL;\n"
	if err := os.WriteFile(path, append(b, late...), 0o600); err != nil {
		t.Fatal(err)
	}
	p.Facts["rows"] += " " // not what there is
	if _, err := s.ask(t.Context(), "CREATE DATABASE `remnant.new`;"); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		ended <- s.run(t.Context(), "remnant.new", strings.NewReader("SELECT GET_LOCK('remnant', 0);\nSELECT SLEEP(987);\n"))
	}()
	d.awaitStatement(t, "SELECT SLEEP(987)")
	if err := m.Load(t.Context(), in, p); err == nil || !strings.Contains(err.Error(), "rows: 1, not 1 ") || strings.Contains(err.Error(), "rows.") {
		t.Fatalf("loaded with what the session wrote: %v", err)
	}
	if err := <-ended; err == nil {
		t.Error("the session of the load that was cut off went on to its end")
	}
}

// hard is what mariadb-dump changes, refuses or leaves out, or what a server does not take back as it said it.
const hard = `
CREATE TABLE f (id INT PRIMARY KEY, x FLOAT, y DOUBLE, b BIT(9), e ENUM('a','b'), s SET('x','y'), g GEOMETRY, u /*M! UUID */ /*!80000 CHAR(36) */, t TIMESTAMP(3) NULL, l VARCHAR(9) CHARACTER SET latin1, w VARCHAR(9) CHARACTER SET utf16,
	h INT INVISIBLE DEFAULT 3, twice INT AS (id * 2) STORED, CHECK (id < 10) /*!80000 NOT ENFORCED */);
INSERT INTO f (id, x, y, b, e, s, g, u, t, l, w, h) VALUES (1, 16777215, 1/3e0, 5, 'b', 'x,y', ST_GeomFromText('POINT(1 2)', 4326), UUID(), NOW(3), _latin1 x'e9', 'ü', 7), (2, 123456.789, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
SET /*M! check_constraint_checks = 0, */ foreign_key_checks = 0; INSERT INTO f (id) VALUES (11);
CREATE TABLE price (id INT PRIMARY KEY, p INT) /*M! WITH SYSTEM VERSIONING */; INSERT INTO price VALUES (1, 10); UPDATE price SET p = 20; UPDATE price SET p = 30;
CREATE TABLE parent (id INT PRIMARY KEY) ENGINE=InnoDB; CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES parent (id)) ENGINE=InnoDB; INSERT INTO child VALUES (5);
CREATE TABLE ` + "`größe`" + ` (big LONGBLOB) ENGINE=MyISAM;
CREATE TABLE o (i INT, j INT); CREATE VIEW a_broken AS SELECT p.i, COUNT(*) AS n FROM o p WHERE p.j > 1 GROUP BY p.i; CREATE VIEW a_a AS SELECT * FROM a_broken; DROP TABLE o;
CREATE VIEW z AS SELECT * FROM names; CREATE VIEW b_z AS SELECT * FROM z WITH CASCADED CHECK OPTION;
CREATE EVENT ev ON SCHEDULE EVERY 1 SECOND DO UPDATE parent SET id = id;
`

const hardOnMariaDB = "CREATE TABLE plain (a INT) ENGINE=Aria; CREATE SEQUENCE sq; DO NEXTVAL(sq); CREATE TABLE numbered (n BIGINT DEFAULT NEXTVAL(sq));"

// imperfect restores such a database as it was, goes back to what was replaced, and then is cut off in the middle of that.
func imperfect(t *testing.T, d *daemon) {
	in, m := d.instance(t, "imperfect"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	s := serverOf(in.Settings)
	if _, err := s.ask(t.Context(), "USE imperfect; "+hard+byProduct(hardOnMariaDB, "")+"GRANT SELECT (id) ON imperfect.f TO "+account(app(in), "localhost")+";"); err != nil {
		t.Fatal(err)
	}
	said := func() string { // by the server's own client
		t.Helper()
		out, err := s.texts(t.Context(), `SELECT CONCAT_WS('|', (SELECT GROUP_CONCAT(CONCAT_WS(',', id, x + 0e0, y, HEX(b), e, s, ST_AsText(g), ST_SRID(g), u, t, HEX(l), HEX(w), h, twice) ORDER BY id) FROM imperfect.f),
			/*M! (SELECT GROUP_CONCAT(CONCAT_WS(',', p, row_start, row_end) ORDER BY row_start) FROM imperfect.price FOR SYSTEM_TIME ALL), */ (SELECT SHA2(big, 256) FROM imperfect.`+"`größe`"+`), (SELECT GROUP_CONCAT(id) FROM imperfect.child),
			/*M! (SELECT next_not_cached_value FROM imperfect.sq), */ (SELECT GROUP_CONCAT(TABLE_NAME, VIEW_DEFINITION ORDER BY TABLE_NAME SEPARATOR ';') FROM information_schema.VIEWS WHERE TABLE_SCHEMA = 'imperfect'),
			(SELECT CONCAT(EVENT_NAME, STATUS, DEFINER) FROM information_schema.EVENTS WHERE EVENT_SCHEMA = 'imperfect'), (SELECT COUNT(*) FROM mysql.columns_priv WHERE Db = 'imperfect'), (SELECT COUNT(*) FROM imperfect.b_z))`)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(out, "\n")
	}
	small, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
	d.admin(t, "imperfect", "INSERT INTO `größe` VALUES (REPEAT(x'00', 9000000))")
	first := said()
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.ask(t.Context(), "USE imperfect; INSERT INTO nothing VALUES (1); DROP VIEW b_z; DELETE FROM `größe`;"); err != nil {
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
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	later.Dir = "/nonexistent" // nothing is loaded a second time
	if err := errors.Join(m.Load(t.Context(), in, later), m.Verify(t.Context(), in, activate.Payload{Facts: later.Facts})); err != nil {
		t.Fatal(err)
	}
	cutOff(t, in, m, later.Facts, small)
	if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in), m.Delete(t.Context(), in)); err != nil {
		t.Error(err)
	}
	// On another server there is nothing of it.
	if err := errors.Join(m.Load(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	if got := said(); got != first {
		t.Errorf("loaded where nothing was\n%s, not\n%s", got, first)
	}
}

// cutOff has tables half on their way, as an agent that is killed leaves them: the next one comes to an end with all of them. There is what was says,
// and next is to come.
func cutOff(t *testing.T, in activate.Instance, m *Module, was map[string]string, next activate.Payload) {
	one := func(from, to string) string {
		return fmt.Sprintf("RENAME TABLE %s.f TO %s.f;", identifier(from), identifier(to))
	}
	for _, at := range []phase{fromOld, backToNew, toOld, fromNew} {
		c, err := m.find(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		j := journal{Phase: at, Next: dbserver.Digest(next.Facts)}
		if j.New, err = c.fill(t.Context(), next); err == nil {
			j.Old, err = c.define(t.Context(), c.name, c.name)
		}
		if err := errors.Join(err, c.tidy(t.Context()), c.dropAll(t.Context(), c.name), c.dropAll(t.Context(), c.name+fresh)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.ask(t.Context(), fmt.Sprintf("CREATE DATABASE %s;", identifier(c.name+old))); err != nil {
			t.Fatal(err)
		}
		half := one(c.name, c.name+old)
		if at == fromNew || at == backToNew {
			if err := c.moveTables(t.Context(), c.name, c.name+old); err != nil {
				t.Fatal(err)
			}
			half = one(c.name+fresh, c.name)
		}
		if _, err := c.ask(t.Context(), half); err != nil {
			t.Fatal(err)
		}
		c.journal = j
		if err := c.save(); err != nil {
			t.Fatal(err)
		}
		want := was
		if at == toOld || at == fromNew {
			want = next.Facts
		}
		if err := New(m.dir).Verify(t.Context(), in, activate.Payload{Facts: want}); err != nil {
			t.Errorf("cut off %s: %v", at, err)
		}
	}
}

// others has two systems that want one database.
func others(t *testing.T, d *daemon) {
	in, m := d.instance(t, "others"), New(t.TempDir())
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
	if _, err := s.ask(t.Context(), byProduct("ALTER DATABASE others COMMENT = '';", "DROP DATABASE `others.mark`;")); err != nil { // as an earlier release left it
		t.Fatal(err)
	}
	if err := n.Prepare(t.Context(), other); !errors.As(err, new(*dbserver.ForeignError)) {
		t.Errorf("prepared for what has no mark: %v", err)
	}
	if _, err := m.Dump(t.Context(), in, t.TempDir(), false); err != nil {
		t.Fatal(err)
	}
	if there, err := s.databases(t.Context(), "others"); err != nil || there[""] != "c/default/others" {
		t.Errorf("at the first contact %v, %v", there, err)
	}
	if _, err := s.ask(t.Context(), "DROP DATABASE others;"); err != nil {
		t.Fatal(err)
	}
	in.Attempt, in.Known = 2, true
	if err := m.Start(t.Context(), in); !errors.As(err, new(*activate.LostError)) {
		t.Errorf("started what is lost: %v", err)
	}
}

// foreign has a database of the component's name that nobody of ours made.
func foreign(t *testing.T, d *daemon) {
	in, m := d.instance(t, "foreign"), New(t.TempDir())
	s := serverOf(in.Settings)
	who := account(app(in), "localhost")
	if _, err := s.ask(t.Context(), "CREATE DATABASE `foreign`; CREATE USER "+who+" IDENTIFIED BY 'app'; GRANT ALL ON `foreign`.* TO "+who+";"); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Error(err)
	}
	if err := m.Delete(t.Context(), in); !errors.As(err, new(*activate.NotGarbageError)) {
		t.Errorf("deleted: %v", err)
	}
	if out, err := d.sql(t.Context(), in, "SELECT 1;"); err != nil || out != "1\n" {
		t.Errorf("%q %v", out, err)
	}
}

// adopted has a database that was there before, with a comment, and is to be the component's.
func adopted(t *testing.T, d *daemon) {
	in := d.instance(t, "adopted")
	in.Settings["adopt"] = "true"
	s := serverOf(in.Settings)
	if _, err := s.ask(t.Context(), "CREATE DATABASE adopted /*M! COMMENT 'our books' */; CREATE TABLE adopted.t AS SELECT 7 AS seven;"); err != nil {
		t.Fatal(err)
	}
	comment := func() string {
		rows, err := s.ask(t.Context(), "SELECT JSON_ARRAY("+managedMarkerCommentSQL+") FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'adopted';")
		if err != nil || len(rows) != 1 {
			t.Fatal(rows, err)
		}
		return rows[0].Text(0)
	}
	statetest.Adopted(t, New(t.TempDir()), in, func() bool { return markIn(comment()) != "" })
	if got := comment(); !strings.HasPrefix(got, byProduct("our books ", "")+markStart) {
		t.Errorf("its comment is %q", got)
	}
}

// patterns has an account that may write to databases of which this one is only one.
func patterns(t *testing.T, d *daemon) {
	in, m := d.instance(t, "pa1"), New(t.TempDir())
	if _, err := serverOf(in.Settings).ask(t.Context(), "CREATE USER many@localhost; GRANT ALL ON `pa_`.* TO many@localhost;"); err != nil {
		t.Fatal(err)
	}
	if err := m.Prepare(t.Context(), in); err == nil || !strings.Contains(err.Error(), "many") {
		t.Errorf("prepared: %v", err)
	}
	if err := m.Start(t.Context(), in); err == nil || !strings.Contains(err.Error(), "many") {
		t.Errorf("started: %v", err)
	}
	if list, err := m.Observe(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("observed %+v, %v", list, err)
	}
}

// deletionCutOff ends a deletion after each of its statements: the next one finishes it, and until then nothing starts or
// is dumped that is not whole.
func deletionCutOff(t *testing.T, d *daemon) {
	in, m := d.instance(t, "deletion"), New(t.TempDir())
	s := serverOf(in.Settings)
	real := statetest.Need(t, "mariadb")
	for n, ended := 0, false; !ended; n++ {
		if err := errors.Join(m.Start(t.Context(), in), m.Stop(t.Context(), in)); err != nil {
			t.Fatal(err)
		}
		bad := in
		bad.Settings = d.settings()
		bad.Settings["mysqlPrograms"] = t.TempDir()
		// Each change is a line, of which the first is of no account; what is no deletion goes through.
		statetest.Program(t, bad.Settings["mysqlPrograms"], "mariadb", `cat > /tmp/in; if grep -q DROP /tmp/in; then head -n `+fmt.Sprint(n)+` /tmp/in > /tmp/cut; `+
			real+` "$@" < /tmp/cut; cmp -s /tmp/cut /tmp/in; else exec `+real+` "$@" < /tmp/in; fi`)
		err := m.Delete(t.Context(), bad)
		if ended = err == nil; ended && n < 6 {
			t.Fatalf("it was %d statements", n)
		}
		if p, err := m.Dump(t.Context(), in, t.TempDir(), true); err == nil && n > 1 {
			t.Fatalf("cut off after %d statements: dumped: %+v", n, p)
		}
		if err := m.Delete(t.Context(), in); err != nil {
			t.Fatalf("cut off after %d statements: %v", n, err)
		}
		left, err := s.ask(t.Context(), "SELECT JSON_ARRAY(SCHEMA_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME LIKE 'deletion%' UNION SELECT JSON_ARRAY(Db) FROM mysql.db WHERE Db LIKE 'deletion%';")
		if err != nil || len(left) > 0 {
			t.Fatalf("cut off after %d statements: %v are left (%v)", n, left, err)
		}
		if list, err := m.Garbage(t.Context()); err != nil || len(list) > 0 {
			t.Fatalf("%+v, %v", list, err)
		}
	}
}

// crash kills the server in the middle of a dump.
func crash(t *testing.T, d *daemon) {
	in, m := d.instance(t, "crash"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := d.sql(t.Context(), in, "CREATE TABLE big AS SELECT REPEAT('x', 2000000) AS t;"); err != nil {
		t.Fatal(err)
	}
	slow := withSessions(t, d, in, `sed -u 's/^COMMIT;/DO SLEEP(77);/' | $client "$@"`)
	ended := make(chan error)
	go func() {
		p, err := m.Dump(t.Context(), slow, t.TempDir(), false)
		if err == nil {
			err = fmt.Errorf("dumped: %+v", p)
		} else {
			t.Log(err)
			err = nil
		}
		ended <- err
	}()
	d.awaitStatement(t, "DO SLEEP(77)")
	d.kill()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if list, err := m.Observe(t.Context()); err != nil || len(list) != 0 {
		t.Errorf("observed %+v, %v", list, err)
	}
	in.Spec.StartDeadline = time.Millisecond
	if err := m.Start(t.Context(), in); err == nil {
		t.Error("started without a server")
	} else {
		t.Log(err)
	}
	d.run(t, password)
	if list, err := m.Observe(t.Context()); err != nil || len(list) != 1 {
		t.Errorf("observed %+v, %v", list, err)
	}
}

const sample = "(\t1\t,\t'a;\\n[b'\t)\n(\t2\t,\tNULL\t)\n[\t0\t2\t17\n[\t1\t1\t5\n[end\n"

var sampled = []table{{name: "t`x", columns: []string{"`a`", "`b`"}}, {name: "s", sequence: true}}

func TestStatements(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	facts, err := statements(strings.NewReader(sample), &out, sampled, true)
	want := forRows + "INSERT INTO `t``x` (`a`, `b`) VALUES\n(\t1\t,\t'a;\\n[b'\t)\n,(\t2\t,\tNULL\t)\n;\nALTER SEQUENCE `s` RESTART 5;\n"
	if err != nil || facts["rows"] != "2" || facts["tables"] != "1" || facts["data.t`x"] != "17" || out.String() != want {
		t.Errorf("%v, %v, %q", facts, err, out.String())
	}
	for n := range sample[:len(sample)-1] {
		if facts, err := statements(strings.NewReader(sample[:n]), io.Discard, sampled, true); err == nil {
			t.Errorf("cut after %d bytes: taken for complete: %v", n, facts)
		}
	}
}

func FuzzStatements(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = statements(bytes.NewReader(b), io.Discard, sampled, true) })
}

// login has services that use the database and no other. One makes a view, which keeps its rights.
func login(t *testing.T, d *daemon) {
	in, m := d.instance(t, "log_in"), New(t.TempDir())
	ask := func(user, password, statements string) error {
		cmd := exec.CommandContext(t.Context(), "mariadb", "--no-defaults", "--socket="+d.socket(), "--user="+user, "--database=log_in", "--execute="+statements)
		cmd.Env = []string{"MYSQL_PWD=" + password}
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w: %s", statements, err, out)
		}
		return err
	}
	statetest.Logins(t, m, in, ask, statetest.Uses{Make: "CREATE TABLE own (a INT); CREATE VIEW seen AS SELECT a FROM own",
		Use:    "INSERT INTO `re \"cords` (name) VALUES (UUID()); ALTER TABLE own ADD COLUMN b INT; ALTER TABLE own DROP COLUMN b; SELECT * FROM seen",
		Barred: []string{"CREATE USER x", "CREATE DATABASE x", "CREATE DATABASE logxin", "SELECT * FROM mysql.user"}})
}

// closedShell has root's client, on a node that allows nothing as root, run statements and no programs.
func closedShell(t *testing.T, d *daemon) {
	in := d.instance(t, "mysql")
	delete(in.Settings, "mysqlPassword")
	c, err := New(t.TempDir()).Shell(in)
	if err != nil || c.Closed != (os.Geteuid() == 0) {
		t.Fatalf("%+v, %v", c, err)
	}
	if !c.Closed {
		return
	}
	dir := t.TempDir()
	statetest.Program(t, dir, "vi", "echo escaped")
	statetest.Program(t, dir, "editor", "echo escaped")
	c.Dirs, c.Env, c.Args = append([]string{dir}, c.Dirs...), append(c.Env, "MYSQL_PWD="+password), append(c.Args, "--force")
	var out strings.Builder
	c.Stdin, c.Stdout = strings.NewReader("SELECT 6*7;\n\\! echo escaped\n\\e\n;\nsystem echo escaped\n"), &out
	if err := runner.Run(t.Context(), c); !strings.Contains(out.String(), "42") || strings.Contains(out.String(), "escaped") {
		t.Errorf("%q, %v", out.String(), err)
	}
}
