package mysql

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// oddAnswers uses everything in testdata/odd.sql, and leaves it as it was.
const oddAnswers = `SET sql_mode = '', time_zone = '+00:00'; BEGIN; INSERT INTO odd VALUES (); SELECT id, r, e, s, HEX(b), x, f + 0e0, u FROM odd; SELECT * FROM log; ROLLBACK; ALTER SEQUENCE ids RESTART 8;
	SELECT *, e + 0 FROM lax; SHOW CREATE TABLE lax; SELECT s, HEX(b) FROM flags; SELECT COUNT(*) FROM heap; SELECT * FROM merged, computed, likes, aliased, latin, above; SELECT fÃ©();
	SELECT name, returns, comment, sql_mode, character_set_client, collation_connection, db_collation, IF(name = 'total', '', HEX(body)) FROM mysql.proc WHERE db = DATABASE() ORDER BY name, type;
	SELECT name, HEX(body), comment, status, starts, sql_mode, time_zone, character_set_client, collation_connection, db_collation FROM mysql.event WHERE db = DATABASE() ORDER BY name;`

// oddDatabase takes testdata/odd.sql through a stop, a restore, a move to a strict server, and an import under another name.
func oddDatabase(t *testing.T, d *daemon) {
	ctx, in, m := t.Context(), d.instance(t, "odd"), New(t.TempDir())
	script, err := os.ReadFile("testdata/odd.sql")
	succeed(t, err, m.Start(ctx, in))
	d.admin(t, "odd", string(script))
	want := d.admin(t, "odd", oddAnswers)
	same := func(after string, on *daemon, database string) {
		t.Helper()
		got := on.admin(t, database, oddAnswers)
		for line := range strings.Lines(want) {
			if !strings.HasPrefix(got, line) {
				t.Errorf("after %s:\n%.*s\nwant:\n%s", after, len(line), got, line)
				return
			}
			got = got[len(line):]
		}
	}
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	succeed(t, err, m.Stop(ctx, in), m.Start(ctx, in))
	same("a stop", d, "odd")
	if left := strings.Join(p.Left, "\n"); len(p.Left) != 3 || !strings.Contains(left, `view "broken"`) || !strings.Contains(left, "`dba`") || !strings.Contains(left, `"neighbour"`) {
		t.Errorf("left out: %s", left)
	}

	d.admin(t, "odd", "ALTER VIEW aliased AS SELECT 9 AS i") // no fact shows this
	succeed(t, m.Stop(ctx, in))
	later, err := m.Dump(ctx, in, t.TempDir(), true)
	succeed(t, err, m.Load(ctx, in, p), m.Start(ctx, in))
	if same("a restore", d, "odd"); !slices.Equal(later.Left, p.Left) {
		t.Errorf("left out of a stopped database: %q", later.Left)
	}

	other := start(t)
	other.admin(t, "mysql", `SET GLOBAL sql_mode = 'TRADITIONAL,ANSI_QUOTES,NO_BACKSLASH_ESCAPES', GLOBAL explicit_defaults_for_timestamp = 0, GLOBAL time_zone = '-07:00';
		CREATE ROLE everywhere; GRANT SELECT ON *.* TO everywhere`)
	in, m = other.instance(t, "renamed"), New(t.TempDir())
	cut := changed(t, p, rowsFile, func(s string) string { return s[:strings.LastIndex(s, "INSERT INTO")] })
	if err := m.Load(ctx, in, activate.Payload{Dir: cut.Dir}); err == nil || !strings.Contains(err.Error(), "is truncated") {
		t.Errorf("an import without its last statements: %v", err)
	}
	succeed(t, m.Load(ctx, in, activate.Payload{Dir: p.Dir}), m.Start(ctx, in))
	same("an import", other, "renamed")

	in = other.instance(t, "odd")
	lossy := changed(t, p, tablesFile, func(s string) string { return strings.Replace(s, "'👎'", "'?'", 1) })
	lossy = changed(t, lossy, definitionsFile, func(s string) string {
		return strings.NewReplacer(`"charset": "latin1"`+"\n", `"charset": "utf8mb4"`+"\n", `"zone": "+03:00"`, `"zone": "+3:00"`).Replace(s)
	})
	if err := m.Load(ctx, in, lossy); err == nil || !strings.Contains(err.Error(), `table "odd", view "latin", event "e`) {
		t.Errorf("definitions that do not come back as they were: %v", err)
	}
	succeed(t, m.Load(ctx, in, p), m.Verify(ctx, in, p), m.Start(ctx, in))
	same("a move", other, "odd")
	for _, user := range []string{"member", "dba"} {
		s := serverOf(other.settings())
		s.as, s.password = user, ""
		succeed(t, s.runText(ctx, "odd", "INSERT INTO shrunk SELECT i FROM part"))
		if s.runText(ctx, "odd", "SELECT i FROM renamed.part") == nil {
			t.Errorf("%s can read another database", user)
		}
	}
}

func TestCheckArchive(t *testing.T) {
	t.Parallel()
	const begin, end, table = "/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES */;\n", "/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;\n", "CREATE TABLE t (i INT);\n"
	for dump, want := range map[string]string{
		table: "<nil>", begin + end: "<nil>", "-- Server version\t8.4.2\n" + table: "<nil>",
		"": "no statements", "-- MariaDB dump\n--\n": "no statements", begin + table: "is truncated",
		"-- Server version\t11.4.2-MariaDB\n" + table: "cannot be loaded",
	} {
		dir := t.TempDir()
		succeed(t, os.WriteFile(filepath.Join(dir, plainFile), []byte(dump), 0o600))
		if err := checkImportedDump(dir, []string{plainFile}, &definitions{}, parseServerProduct("10.11.6-MariaDB")); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %s", dump, err, want)
		}
	}
}

func TestRequalified(t *testing.T) {
	t.Parallel()
	for _, marked := range []string{ // § is the database
		"SELECT §.t.c, 'db.t', x.db.c FROM §.t /* db.t */",
		"SELECT db.c, §.f(), EXTRACT(YEAR FROM db.d) FROM (§.t db JOIN §.u), §.v ORDER BY 1, db.c",
		"INSERT INTO §.db VALUES (NEXTVAL(§.s), db.n) ON DUPLICATE KEY UPDATE db.n = 1, db.m = 2",
		"UPDATE §.db, §.t SET a = 1, db.b = 2",
	} {
		if got := replaceDatabaseName(strings.ReplaceAll(marked, "§", "db"), "", "db", "to"); got != strings.ReplaceAll(marked, "§", "`to`") {
			t.Errorf("%s became %s", marked, got)
		}
	}
}

func FuzzStatementText(f *testing.F) {
	f.Add("CREATE DEFINER=`a`@`b` TRIGGER db.t BEFORE INSERT ON `db` . u FOR EACH ROW SET @a = 'x'")
	f.Add("CREATE EVENT e ON SCHEDULE AT '1' ON COMPLETION PRESERVE ENABLE DO CALL db.p()")
	f.Fuzz(func(t *testing.T, s string) {
		program{Create: replaceDefiner([]byte(s), currentUser), Zone: "SYSTEM"}.movable().comparableText()
		program{Create: []byte(s)}.emptied()
		if got := replaceDatabaseName(s, "", "db", ""); len(got) > len(s) || !strings.Contains(s, "db") && got != s {
			t.Errorf("%q became %q", s, got)
		}
	})
}
