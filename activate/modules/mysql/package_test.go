package mysql

import (
	"bufio"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const prodSQL = `CREATE TABLE t (n int); CREATE TABLE log (n int); INSERT INTO t VALUES (1);
CREATE VIEW v AS SELECT n FROM t;
CREATE TRIGGER logs AFTER INSERT ON t FOR EACH ROW INSERT INTO log VALUES (NEW.n);
CREATE FUNCTION f() RETURNS int DETERMINISTIC RETURN 1;
CREATE USER shop IDENTIFIED BY 'a'; CREATE ROLE clerks; GRANT ALL ON prod.* TO shop, clerks;`

const accountsSQL = `CREATE DATABASE IF NOT EXISTS my_stage;
USE my_stage;
-- It's for the web; really.
DROP USER IF EXISTS web@localhost;
CREATE USER 'web'@'localhost' IDENTIFIED BY 'a;b'; ALTER USER web@localhost IDENTIFIED BY 'root';
GRANT SELECT, INSERT ON my_stage.* TO web@localhost;
CREATE USER IF NOT EXISTS shop; GRANT SELECT (n) ON t TO shop;
CREATE ROLE readers; GRANT readers TO web@localhost;
DELIMITER $$
CREATE DEFINER = web@localhost FUNCTION who() RETURNS text READS SQL DATA BEGIN RETURN CURRENT_USER(); END$$
DELIMITER ;
FLUSH PRIVILEGES`

func TestPackageSQLStaysInItsDatabase_Long(t *testing.T) {
	t.Parallel()
	d, m, ctx := start(t), New(t.TempDir()), t.Context()
	admin := serverOf(d.settings())
	query := func(statements string) string {
		t.Helper()
		lines, err := admin.texts(ctx, statements)
		succeed(t, err)
		return strings.Join(lines, "\n")
	}
	dump := func(args ...string) string {
		t.Helper()
		out, err := runner.Output(ctx, admin.command(tool("mariadb-dump"), slices.Concat([]string{"--routines"}, args)...))
		succeed(t, err)
		return out
	}
	prod := d.confined(t, "prod", prodSQL)
	prod.ConfinedSQL, prod.Logins = false, map[string][]byte{"app": []byte("secret")}
	succeed(t, m.Start(ctx, prod))
	ordinary, named := dump("prod"), dump("--databases", "prod")
	query("INSERT INTO prod.t VALUES (2)")
	const look = "SELECT n FROM prod.t; SELECT User, HEX(authentication_string) FROM mysql.user WHERE User IN ('shop', 'prod~app') ORDER BY 1"
	before := query(look)

	bad := d.confined(t, "bad", named)
	if err := m.Start(ctx, bad); err == nil || !strings.Contains(err.Error(), `sqlRights = "server"`) {
		t.Errorf("a dump with USE: %v", err)
	}
	c, err := m.find(ctx, bad)
	succeed(t, err)
	for _, text := range []string{
		"DELETE FROM prod.t;",
		"ALTER USER 'prod~app' IDENTIFIED BY 'x';",
		"DROP USER IF EXISTS nobody, shop;",
		"/*!50000 DROP USER shop */;",
		"CREATE USER thief; GRANT ALL ON prod.* TO thief;",
		"GRANT clerks TO thief;",
		"CREATE DEFINER = root@localhost PROCEDURE p() DELETE FROM prod.t; CALL p();",
	} {
		if err := c.runPackageSQLFile(ctx, bad, strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), `sqlRights = "server"`) {
			t.Errorf("%s: %v", text, err)
		}
	}

	stage := d.confined(t, "my_stage", ordinary+accountsSQL)
	succeed(t, m.Start(ctx, stage), m.Stop(ctx, stage))
	p, err := m.Dump(ctx, stage, t.TempDir(), true)
	succeed(t, err, m.Delete(ctx, stage))
	addSQL(t, stage, "migrations/1.sql", "INSERT INTO t VALUES (5);")
	succeed(t, m.Load(ctx, stage, p), m.Start(ctx, stage))
	if got := query("USE my_stage; INSERT INTO t VALUES (6); SELECT (SELECT SUM(n) FROM v), SUM(n), f() FROM log; " +
		"SELECT DEFINER FROM information_schema.ROUTINES WHERE ROUTINE_NAME = 'who'"); got != "12\t11\t1\nweb@localhost" {
		t.Errorf("the restored copy has %q", got)
	}
	if after := query(look); after != before {
		t.Errorf("production had %q and has %q", before, after)
	}

	// What the administrator made earlier can be changed.
	prod.ConfinedSQL = true
	addSQL(t, prod, "migrations/1.sql", "ALTER TABLE t ADD m int DEFAULT 7; ALTER VIEW v AS SELECT m FROM t; DROP TRIGGER logs; DROP FUNCTION f; REVOKE DELETE ON prod.* FROM clerks;")
	succeed(t, m.Stop(ctx, prod), m.Start(ctx, prod))
	if got := query("SELECT SUM(m) FROM prod.v; SELECT Db, Select_priv, Delete_priv FROM mysql.db WHERE User = 'clerks'"); got != "14\nprod\tY\tN" {
		t.Errorf("after the migration: %q", got)
	}
}

func TestDelegable(t *testing.T) {
	t.Parallel()
	const no = "not delegated"
	for text, want := range map[string]string{
		"create user a identified by 'b'":               "",
		"CREATE USER `prod~app`@localhost":              "prod~app",
		"CREATE USER a DEFAULT ROLE r":                  "a r",
		"CREATE OR REPLACE USER a":                      "a",
		"DROP USER'a'@'%',/* , c */`b``c`":              "a b`c",
		"RENAME USER a TO b":                            "a b",
		"SET PASSWORD FOR a@localhost = PASSWORD('x')":  "a",
		"SET DEFAULT ROLE r FOR a":                      "r a",
		"GRANT ALL ON `my\\_db`.* TO a":                 "",
		"GRANT EXECUTE ON PROCEDURE my_db.p TO a":       "",
		"GRANT ALL ON my_db.* TO a IDENTIFIED BY 'x'":   "a",
		"GRANT USAGE ON *.* TO a REQUIRE SSL":           "a",
		"GRANT r TO a":                                  "r a",
		"GRANT USAGE ON *.* TO a WITH GRANT OPTION":     no,
		"GRANT ALL ON *.* TO a":                         no,
		"GRANT ALL ON `my%`.* TO a":                     no,
		"GRANT PROXY ON root TO a":                      no,
		"GRANT ALL ON /*!99999 my_db.* TO */ *.* TO a":  no,
		"ALTER USER CURRENT_USER IDENTIFIED BY 'x'":     no,
		"SET PASSWORD = 'x'":                            no,
		"SET PASSWORD FOR a = 'x', GLOBAL read_only= 1": no,
		"CREATE USER a; DROP DATABASE prod":             no,
		"INSERT INTO t VALUES ('\\'$$ DROP USER a')":    no,
	} {
		p, _ := (&sqlScriptSplitter{in: bufio.NewReader(strings.NewReader(text)), delimiter: "$$"}).next()
		got := no
		if changed, ok := p.mayRunAsAdmin("my_db"); ok {
			got = strings.Join(changed, " ")
		}
		if got != want || p.text != text {
			t.Errorf("%s: %q of %q, want %q", text, got, p.text, want)
		}
	}
}

func FuzzSplitter(f *testing.F) {
	f.Add(accountsSQL)
	f.Add("/*!50003 CREATE*/ # '\n 'a\\")
	f.Fuzz(func(t *testing.T, text string) {
		s, joined := sqlScriptSplitter{in: bufio.NewReader(strings.NewReader(text)), delimiter: ";"}, ""
		for err := error(nil); err == nil; {
			var p scriptPiece
			p, err = s.next()
			if _, ok := p.mayRunAsAdmin("db"); ok && len(p.withoutComments()) != len(p.bare) {
				t.Errorf("%q is masked as %q", p.text, p.bare)
			}
			joined += p.text + p.end
		}
		if joined != text {
			t.Errorf("%q became %q", text, joined)
		}
	})
}

// confined returns an instance whose package has one first file, with rights on its database only.
func (d *daemon) confined(t *testing.T, service, first string) activate.Instance {
	t.Helper()
	in := d.instance(t, service)
	in.Package, in.ConfinedSQL = t.TempDir(), true
	addSQL(t, in, "first.sql", first)
	return in
}

func addSQL(t *testing.T, in activate.Instance, name, text string) {
	t.Helper()
	path := filepath.Join(in.Package, name)
	succeed(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

var succeed = testkit.Check
