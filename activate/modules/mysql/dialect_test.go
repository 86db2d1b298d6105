package mysql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// oracleAnswers uses everything in testdata/oracle.sql, and leaves it as it was.
const oracleAnswers = `SELECT *, hidden FROM docs WHERE id < 6; SELECT SUM(CRC32(j)) FROM docs; SELECT ST_AsText(p), ST_SRID(p), HEX(c) /*!90000 , HEX(v) */ FROM places;
	SELECT j, JSON_TYPE(j) FROM typed; SELECT v FROM opaque; SELECT * FROM ` + "`#sql`, `back\\slash`" + `;
	SELECT v, JSON_TYPE(v) FROM typed, JSON_TABLE(JSON_EXTRACT(j, '$**.*', '$**[*]'), '$[*]' COLUMNS (v JSON PATH '$')) t;
	INSERT INTO vacant VALUES (); INSERT INTO vacant_too VALUES (); SELECT f + 0e0, g + 0e0 FROM vacant, vacant_too; DELETE FROM vacant; DELETE FROM vacant_too;
	SELECT made FROM defaults; BEGIN; INSERT INTO defaults VALUES (); SELECT e, s, f + 0e0, t, HEX(b), n FROM defaults; ROLLBACK; SELECT my_row_id FROM keyless; SELECT * FROM tagged, clerks ORDER BY n;
	SELECT INDEX_NAME, COLLATION, IS_VISIBLE, EXPRESSION FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = DATABASE() ORDER BY TABLE_NAME, 1;
	SELECT ROUTINE_DEFINITION FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = DATABASE() ORDER BY 1; SELECT STATUS, STARTS FROM information_schema.EVENTS WHERE EVENT_SCHEMA = DATABASE();`

// oracleDatabase takes testdata/oracle.sql through a restore, a move to a node with MariaDB's client, and imports.
func oracleDatabase(t *testing.T, d *daemon) {
	const name = "a_name_too_long_for_an_account_of_mysql"
	ctx, in, m := t.Context(), d.instance(t, name), New(t.TempDir())
	script, err := os.ReadFile("testdata/oracle.sql")
	succeed(t, err, m.Start(ctx, in))
	d.admin(t, name, string(script))
	want := d.admin(t, name, oracleAnswers)
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	if succeed(t, err, m.Stop(ctx, in)); !strings.HasPrefix(p.Server, "mysql ") || p.Schema == "" {
		t.Errorf("server %q, schema %q", p.Server, p.Schema)
	}
	if left := strings.Join(p.Left, "\n"); strings.Count(left, "JSON") != 1 || !strings.Contains(left, `2 binary values inside JSON in table "opaque"`) {
		t.Errorf("left out: %s", left)
	}
	load := func(what string, on *daemon, in activate.Instance, p activate.Payload) {
		t.Helper()
		m := New(t.TempDir())
		succeed(t, m.Load(ctx, in, p), m.Start(ctx, in))
		if got := on.admin(t, in.Service, oracleAnswers); got != want {
			t.Errorf("after %s:\n%s\nwant:\n%s", what, got, want)
		}
	}
	load("a restore", d, in, p)
	load("a restore that drops the replaced tables", d, in, p)
	load("an import", d, d.instance(t, name+"_either"), activate.Payload{Dir: p.Dir})
	other := start(t)
	other.admin(t, "mysql", "SET GLOBAL partial_revokes = ON, GLOBAL sql_require_primary_key = ON, GLOBAL sql_generate_invisible_primary_key = ON")
	moved := other.instance(t, name)
	moved.Settings["mysqlPrograms"] = filepath.Dir(statetest.Need(t, "mariadb"))
	load("a move", other, moved, p)
	clerk := serverOf(other.settings())
	clerk.as, clerk.secret = "clerk", "clerk"
	succeed(t, clerk.runText(ctx, name, "INSERT INTO keyless SELECT id FROM docs"))

	d.admin(t, name, "ALTER TABLE defaults DROP e; DROP VIEW `back\\slash`") // mysqldump loses the members, and fails on that name
	dump, imported, seeded := []byte(d.client(t, "", "mariadb-dump", "--routines", "--events", name)), d.instance(t, "imported"), d.instance(t, "seeded")
	seeded.Package, seeded.ConfinedSQL = t.TempDir(), true
	dump = []byte(strings.ReplaceAll(string(dump), account("clerk", "localhost"), account("gone", "%")))
	succeed(t, os.WriteFile(filepath.Join(seeded.Package, plainFile), dump, 0o600), m.Start(ctx, seeded), m.Load(ctx, imported, activate.Payload{Dir: seeded.Package}), m.Start(ctx, imported))
	for _, database := range []string{"imported", "seeded"} {
		if got := d.admin(t, database, "SELECT SUM(n) FROM tagged, clerks"); got != "6" {
			t.Errorf("%s from mysqldump: %s", database, got)
		}
	}

	in.Logins = map[string][]byte{"web": []byte("web")}
	if err := m.Prepare(ctx, in); err == nil || !strings.Contains(err.Error(), "32 characters") {
		t.Errorf("a login with a long name: %v", err)
	}
}

func TestProductOf(t *testing.T) {
	t.Parallel()
	for said, want := range map[string]string{
		"10.11.6-MariaDB-0+deb12u1-log":                         "mariadb 10.11.6",
		"8.0.36-0ubuntu0.22.04.1":                               "mysql 8.0.36",
		"mariadb 11.4.2":                                        "mariadb 11.4.2",
		"/opt/mariadb-10/mysqld  Ver 9.6.0 for Linux on x86_64": "mysql 9.6.0",
	} {
		if got := parseServerProduct(said).String(); got != want {
			t.Errorf("%q is %s, want %s", said, got, want)
		}
	}
}

func TestSHACrypt(t *testing.T) {
	t.Parallel()
	const want = "6//gveJBhdKAPeOVoeMx.6.inKx8a287UNqs4LO4ZH." // openssl passwd -5
	if got := shaCrypt([]byte("a password that is longer than one digest"), []byte("salt")); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestJSONWriter(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ types, document, want string }{
		{`[]`, `{"1.50": [1, 2.5, 3.0]}`, `_utf8mb4'{"1.50": [1, 2.5, 3.0]}'`},
		{`[]`, `[90.95067939809587, true]`, `CAST(JSON_ARRAY(90.95067939809587e0, true) AS JSON)`},
		{`[null, {"1": "DECIMAL"}]`, `{"\":": 1.50}`, `CAST(JSON_OBJECT(JSON_UNQUOTE(_utf8mb4'"\\":"'), 1.50) AS JSON)`},
		{`[null, null, {"2": "DECIMAL"}]`, `[[1.5], 1.5]`, `CAST(JSON_ARRAY(JSON_ARRAY(1.5e0), 1.5) AS JSON)`},
	} {
		var got strings.Builder
		if _, err := (&jsonToSQLWriter{w: &got}).Write([]byte(jsonDocumentDelimiter + x.types + "\t" + x.document + jsonDocumentDelimiter)); err != nil || got.String() != x.want {
			t.Errorf("%s became %s: %v", x.document, &got, err)
		}
	}
}

// FuzzJSONWriter checks that it does not matter where rows are cut.
func FuzzJSONWriter(f *testing.F) {
	f.Add("(1, "+jsonDocumentDelimiter+`[null, {"1": "DECIMAL"}]`+"\t"+`{"a": 1.`, "50}"+jsonDocumentDelimiter+")")
	f.Fuzz(func(t *testing.T, a, b string) {
		write := func(parts ...string) string {
			var out strings.Builder
			w := jsonToSQLWriter{w: &out}
			for _, part := range parts {
				if _, err := w.Write([]byte(part)); err != nil {
					break
				}
			}
			return out.String()
		}
		if cut, whole := write(a, b), write(a+b); cut != whole || strings.Contains(whole, jsonDocumentDelimiter) {
			t.Errorf("%q, and in one piece %q", cut, whole)
		}
	})
}
