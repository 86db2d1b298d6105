package database

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// onThisMachine is a Console that runs the programs of the tests' database server.
func onThisMachine(ctx context.Context, c Command) (Result, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(testkit.Programs(), c.Argv[0]), c.Argv[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = c.Env, &stdout, &stderr
	if c.Stdin != nil {
		cmd.Stdin = c.Stdin
	}
	if c.Stdout != nil {
		cmd.Stdout = c.Stdout
	}
	err := cmd.Run()
	if _, hasRun := errors.AsType[*exec.ExitError](err); hasRun {
		err = nil
	}
	return Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}, err
}

// startMySQL starts MariaDB, or the MySQL in testkit.Programs.
func startMySQL(t *testing.T) Session {
	t.Helper()
	me, err := user.Current()
	testkit.Check(t, err)
	dir := t.TempDir()
	options := []string{"--no-defaults", "--user=" + me.Username, "--datadir=" + dir + "/data", "--tmpdir=" + dir, "--innodb-flush-method=nosync"}
	server, create := filepath.Join(testkit.Programs(), "mysqld"), []string{"--initialize-insecure"}
	creator := server
	if testkit.Programs() == "" {
		server, creator = statetest.Need(t, "mariadbd"), statetest.Need(t, "mariadb-install-db")
		options, create = append(options, "--debug-no-sync", "--innodb-log-file-size=16M"), []string{"--auth-root-authentication-method=normal", "--skip-test-db"}
	}
	if out, err := exec.CommandContext(t.Context(), creator, append(options, create...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s := Session{Engine: state.EngineMySQL, args: []string{server}, Console: onThisMachine, Root: "/", AdminPassword: "hush"}
	for _, script := range s.AdmitAdministrator(s.AdminPassword).Files {
		testkit.Check(t, os.WriteFile(dir+"/init.sql", []byte(script), 0o600))
	}
	options = append(options, "--socket="+dir+"/s", "--skip-networking", "--loose-mysqlx=OFF", "--init-file="+dir+"/init.sql", "--log-bin="+dir+"/changes")
	cmd := exec.CommandContext(t.Context(), server, options...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	t.Cleanup(statetest.Serve(t, cmd))
	s.args = options
	statetest.Await(t, "the server", func() error { _, _, err := s.beginCopy(t.Context()); return err })
	return s
}

func TestCopyOfMySQLIsExact(t *testing.T) {
	t.Parallel()
	s := startMySQL(t)
	run := func(sql string) string {
		t.Helper()
		res, err := s.runScript(t.Context(), withBackticks(sql), mySQL{}.rootClientCommand(t.Context(), s), "mariadb", "mysql")
		testkit.Check(t, err)
		return res.Stdout
	}
	run(`CREATE DATABASE shop; USE shop; SET sql_mode = ''; SET GLOBAL log_bin_trust_function_creators = 1;
CREATE TABLE ~a~~ b~ (~k;~~~ FLOAT PRIMARY KEY, x FLOAT UNSIGNED NOT NULL DEFAULT 1 COMMENT 'kept', fixed FLOAT(9,2), hidden FLOAT INVISIBLE, twice FLOAT AS (x * 2), day DATE, b BLOB);
INSERT INTO ~a~~ b~ (~k;~~~, x, fixed, hidden, day, b) VALUES (16777215, 52.520008, 123456.78, 1e-38, '0000-00-00', x'00ff'), (16777214, 0.1, NULL, -3.4028234e38, NULL, NULL);
CREATE TABLE places (id INT AUTO_INCREMENT PRIMARY KEY, x FLOAT) /*M! WITH SYSTEM VERSIONING */;
INSERT INTO places (x) VALUES (13.404954), (NULL);
CREATE TRIGGER moved BEFORE INSERT ON places FOR EACH ROW SET NEW.x = 0;
CREATE FUNCTION half(x DOUBLE) RETURNS DOUBLE DETERMINISTIC RETURN x / 2;
CREATE VIEW halves AS SELECT x, half(x) AS h FROM places;
CREATE EVENT tidy ON SCHEDULE AT '2037-01-01' DO DELETE FROM places;
/*M! CREATE SEQUENCE numbers NOCACHE */; /*M! DO NEXTVAL(numbers), NEXTVAL(numbers) */;`)
	const describe = `USE shop; SELECT ~k;~~~ + 0e0, x + 0e0, fixed + 0e0, hidden + 0e0, twice + 0e0, day, HEX(b) FROM ~a~~ b~; SELECT * FROM halves;
SELECT table_name, column_name, column_type, is_nullable, column_default, extra, column_comment FROM information_schema.columns WHERE table_schema = 'shop' ORDER BY 1, 2;
SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'shop'; SELECT event_name FROM information_schema.events; /*M! SELECT * FROM numbers */;`
	before, exchange := run(describe), Exchange(t.TempDir())
	testkit.Check(t, s.Dump(t.Context(), exchange))
	run("DROP DATABASE shop")
	testkit.Check(t, s.Load(t.Context(), exchange))
	if after := run(describe); after != before || !strings.Contains(after, "16777215") {
		t.Errorf("the source has\n%s\nand the copy\n%s", before, after)
	}
}

func TestMySQLKeepsItsLogins(t *testing.T) {
	t.Parallel()
	s, exchange := startMySQL(t), Exchange(t.TempDir())
	run := func(user, password, sql string) error {
		_, err := mySQL{}.query(t.Context(), s, mySQL{}.clientCommand(s, user, password), sql)
		return err
	}
	testkit.Check(t, run("root", "", "CREATE DATABASE shop; CREATE USER app@localhost IDENTIFIED BY 'own', gone@localhost IDENTIFIED BY 'own'; GRANT ALL ON shop.* TO gone@localhost"))
	testkit.Check(t, s.SaveLogins(t.Context(), exchange))
	testkit.Check(t, run("root", "", `DROP USER gone@localhost; CREATE USER other@localhost IDENTIFIED BY 'foreign';
ALTER USER app@localhost IDENTIFIED BY 'foreign', root@localhost IDENTIFIED BY 'foreign'`))
	places, err := s.Places(t.Context())
	if err != nil || !slices.ContainsFunc(places, func(p Place) bool {
		return p.Dir == filepath.Dir(places[0].Dir) && p.Has("changes.000001") && !p.Has("data")
	}) {
		t.Errorf("the binary log is not among %v: %v", places, err)
	}
	testkit.Check(t, s.SetLogins(t.Context(), exchange))
	testkit.Check(t, errors.Join(run("root", "", "DO 1"), run("app", "own", "DO 1"), run("gone", "own", "USE shop")))
	for user, password := range map[string]string{"root": "foreign", "app": "foreign", "other": "foreign", administratorName: passingAnyPolicy(s.AdminPassword)} {
		if run(user, password, "DO 1") == nil {
			t.Errorf("%s can still log in", user)
		}
	}
}
