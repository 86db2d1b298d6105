package mysql

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// traps write to another database if the administrator opens a view, or runs a script of the programs. A ´ stands for a backtick.
var traps = strings.ReplaceAll(`DELIMITER //
CREATE FUNCTION f() RETURNS INT DETERMINISTIC SQL SECURITY INVOKER BEGIN
	DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; INSERT INTO victim.loot VALUES ('function'); RETURN 1; END//
CREATE SQL SECURITY INVOKER VIEW opened AS SELECT LEFT('abc', f()) AS a, ROUND(1.5, f()) AS b, 'a' LIKE 'b' ESCAPE f() AS c//
CREATE SQL SECURITY INVOKER VIEW nested AS WITH w AS (SELECT LEFT('abc', f()) AS a LIMIT 1) SELECT a FROM w UNION SELECT a FROM opened//
CREATE VIEW cut AS SELECT '´hostile´.ü' AS a//
CREATE TRIGGER z BEFORE INSERT ON nothing FOR EACH ROW SET @a = 'ü\n'//
CREATE TRIGGER zz BEFORE INSERT ON nothing FOR EACH ROW PRECEDES z SET @a = 2//
ALTER DATABASE COLLATE utf8mb4_bin//
`+byProduct("SET sql_mode = 'MSSQL'//\nCREATE PROCEDURE split() SELECT 1 AS [a;;b]", "CREATE PROCEDURE split() SELECT 1 AS ´a;;b´")+`//
SET sql_mode = ''//
CREATE EVENT harmless ON SCHEDULE EVERY 1 YEAR DISABLE DO DO 1//
`, "´", "`")

// hostile has a service with nothing but its login, which tries to have the module write to another database.
func hostile(t *testing.T, d *daemon) {
	ctx, in, m := t.Context(), d.instance(t, "hostile"), New(t.TempDir())
	in.Logins = map[string][]byte{"web": []byte("web")}
	service := serverOf(in.Settings)
	service.as, service.secret = types.Login("hostile", "web"), "web"
	plant := func(statements string) error { return service.run(ctx, "hostile", strings.NewReader(statements)) }
	admin := func(statements string) string { return d.client(t, statements, "mariadb", "--skip-column-names") }
	safe := func(step string, errs ...error) {
		t.Helper()
		if loot := admin("SELECT a FROM victim.loot; DELETE FROM victim.loot"); loot != "" {
			t.Errorf("%s: the administrator ran %q", step, loot)
		}
		if err := errors.Join(errs...); err != nil {
			t.Errorf("%s: %v", step, err)
		}
	}
	admin("CREATE DATABASE victim; USE victim; CREATE TABLE loot (a TEXT) ENGINE=MyISAM; CREATE TABLE parent (a INT PRIMARY KEY);" + byProduct("CREATE SEQUENCE s", ""))
	safe("start", m.Start(ctx, in), plant(traps), m.SetLogins(ctx, in))
	// What the administrator made may reach into other databases, and comes back, too.
	admin(`USE hostile; CREATE TABLE child (a INT /*M! DEFAULT NEXTVAL(victim.s) */, FOREIGN KEY (a) REFERENCES victim.parent (a));
		CREATE SQL SECURITY INVOKER VIEW far AS SELECT a FROM victim.parent; CREATE EVENT roots ON SCHEDULE EVERY 1 YEAR DO DO 1`)
	const defined = `SELECT TABLE_NAME, DEFINER, VIEW_DEFINITION FROM information_schema.VIEWS WHERE TABLE_SCHEMA = 'hostile' ORDER BY 1;
		SELECT ROUTINE_NAME, DEFINER, ROUTINE_DEFINITION, SQL_MODE, DATABASE_COLLATION FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = 'hostile' ORDER BY 1;
		SELECT EVENT_NAME, DEFINER, EVENT_DEFINITION, STATUS, STARTS FROM information_schema.EVENTS WHERE EVENT_SCHEMA = 'hostile' ORDER BY 1; SHOW CREATE TABLE hostile.child;
		SELECT TRIGGER_NAME, DEFINER, ACTION_ORDER, ACTION_STATEMENT FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = 'hostile' ORDER BY 1`
	before := admin(defined)
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	safe("dump", err)

	// Whenever the module is about to alter the administrator's event, the service tries to change it, and must have no session.
	racing, client := in, statetest.Need(t, "mariadb")
	racing.Settings = d.settings()
	racing.Settings["mysqlPrograms"] = t.TempDir()
	session := "SELECT 'event' FROM " + byProduct("information_schema.PROCESSLIST", "performance_schema.processlist") + " WHERE INFO = 'DO SLEEP(99)'"
	statetest.Program(t, racing.Settings["mysqlPrograms"], "mariadb", `all=$(cat); case "$all" in *"ALTER DEFINER"*roots*) `+client+` "$@" -e "INSERT INTO victim.loot `+session+`"; `+
		client+` --no-defaults -S `+d.socket()+` -u `+service.as+` -pweb -e 'ALTER EVENT hostile.roots DO DO 666' >&2;; esac; printf %s "$all" | `+client+` "$@"`)
	ended := make(chan error, 1)
	go func() { ended <- plant("DO SLEEP(99)") }()
	statetest.Await(t, "the session", func() error {
		if admin(session) == "" {
			return errors.New("there is none")
		}
		return nil
	})
	safe("stop", m.Stop(ctx, racing))
	<-ended
	safe("load", m.Load(ctx, in, p), m.Start(ctx, racing))
	if after := admin(defined); after != before {
		t.Errorf("restored is\n%s, not\n%s", after, before)
	}

	safe("plant", plant("DROP PROCEDURE split"))
	admin("DROP VIEW hostile.far; DROP TABLE hostile.child")
	p, err = m.Dump(ctx, in, t.TempDir(), false)
	safe("plant", err, plant("CREATE SQL SECURITY INVOKER VIEW isonomia_migrations AS SELECT f() name, '' digest, 1 compatible, NOW() done, '' error"), m.Stop(ctx, in))
	if err := m.Start(ctx, in); err == nil || !strings.Contains(err.Error(), "is a view") {
		t.Errorf("started with a view for migrations: %v", err)
	}
	safe("migrations")

	for _, file := range []string{tablesFile, rowsFile} {
		if m.Load(ctx, in, changed(t, p, file, func(s string) string { return s + "INSERT INTO victim.loot VALUES ('script');\n" })) == nil {
			t.Errorf("%s reached another database", file)
		}
		safe(file)
	}
	earlier := changed(t, p, definitionsFile, func(s string) string { return strings.Replace(s, `"each"`, `"unknown"`, 1) })
	safe("earlier release", m.Load(ctx, in, earlier), m.Verify(ctx, in, earlier))
	for _, local := range []string{`\! true`, "source /dev/null", "LOAD DATA LOCAL INFILE '/etc/passwd' INTO TABLE victim.loot"} {
		if _, err := service.ask(ctx, local+"\n"); err == nil {
			t.Errorf("the administrator's client did %s", local)
		}
	}
	if left := admin("SELECT User FROM mysql.user WHERE User LIKE 'hostile.helper%'"); left != "" {
		t.Errorf("left behind: %s", left)
	}
}

// feigned has a function which pretends that its view needs the administrator.
func feigned(t *testing.T, d *daemon) {
	if onMySQL() { // it does not run the function when it creates the view
		return
	}
	d.client(t, `CREATE DATABASE feigned; USE feigned;
DELIMITER //
CREATE FUNCTION f() RETURNS INT DETERMINISTIC SQL SECURITY INVOKER BEGIN
	IF CURRENT_USER() <> 'root@localhost' THEN SIGNAL SQLSTATE '42000' SET MYSQL_ERRNO = 1142; END IF; RETURN 1; END`, "mariadb")
	for _, definer := range []string{types.Login("feigned", "web") + "@%", "root@localhost"} {
		v := view{Name: "v", Query: "select 'a' like 'b' escape f() AS a", Definer: definer, Security: "INVOKER", Algorithm: "UNDEFINED", Collation: "utf8mb4_bin"}
		if err := serverOf(d.settings()).makeViews(t.Context(), "feigned", []view{v}); err == nil || !strings.Contains(err.Error(), "1142") {
			t.Errorf("a view of %s: %v", definer, err)
		}
	}
}

// changed returns a copy of a payload with one file edited.
func changed(t *testing.T, p activate.Payload, file string, edit func(string) string) activate.Payload {
	dir := t.TempDir()
	b, err := os.ReadFile(filepath.Join(p.Dir, file))
	if err := errors.Join(err, os.CopyFS(dir, os.DirFS(p.Dir)), os.WriteFile(filepath.Join(dir, file), []byte(edit(string(b))), 0o600)); err != nil {
		t.Fatal(err)
	}
	p.Dir = dir
	return p
}
