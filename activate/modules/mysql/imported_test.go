package mysql

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// fromMysqldump loads what the dump program writes of a database of another name, whose definer is gone by then.
func fromMysqldump(t *testing.T, d *daemon) {
	ctx, admin := t.Context(), serverOf(d.settings())
	_, err := admin.ask(ctx, `CREATE DATABASE former CHARACTER SET latin1; USE former; CREATE USER gone@localhost; GRANT ALL ON former.* TO gone@localhost;
		CREATE TABLE fruit (name text); INSERT INTO fruit VALUES ('apple'), ('\nUSE `+"`other`"+`;');
		CREATE DEFINER = gone@localhost VIEW counted AS SELECT count(*) AS n FROM fruit;
		CREATE DEFINER = gone@localhost FUNCTION one() RETURNS int NO SQL RETURN 1;
		ALTER DATABASE former CHARACTER SET utf8mb4 COLLATE utf8mb4_swedish_ci;`)
	succeed(t, err)
	dumpWith := func(options ...string) []byte {
		dump := exec.CommandContext(ctx, tool("mariadb-dump"), append([]string{"--no-defaults", "--socket=" + d.socket(), "--user=root", "--routines", "--single-transaction"}, options...)...)
		dump.Env = []string{"MYSQL_PWD=" + password}
		out, err := dump.Output()
		succeed(t, err)
		return out
	}
	plain, named := dumpWith("--skip-comments", "former"), dumpWith("--add-drop-database", "--databases", "former")
	_, err = admin.ask(ctx, "DROP DATABASE former; DROP USER gone@localhost;")
	in, m := d.instance(t, "brought"), New(t.TempDir())
	succeed(t, err, m.Start(ctx, in), m.Stop(ctx, in))

	dir := testkit.OpenDir(t)
	ran := filepath.Join(dir, "ran")
	succeed(t, os.Chmod(dir, 0o777))
	for _, line := range []string{`\! touch ` + ran, "system touch " + ran, "USE `mysql`;"} {
		p, _ := statetest.Imported(t, Type, bytes.Replace(plain, []byte("\n/*!40103 SET TIME_ZONE=@OLD"), []byte("\n"+line+"\n/*!40103 SET TIME_ZONE=@OLD"), 1))
		if err := m.Load(ctx, in, p); err == nil {
			t.Errorf("done: %s", line)
		}
	}
	if _, err := os.Stat(ran); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a dump ran a program: %v", err)
	}
	for _, dump := range [][]byte{named, plain} {
		p, _ := statetest.Imported(t, Type, dump)
		succeed(t, m.Load(ctx, in, p), m.Start(ctx, in))
		if got, err := d.sql(ctx, in, "SELECT n, one(), @@collation_database FROM counted"); strings.TrimSpace(got) != "2\t1\tutf8mb4_swedish_ci" {
			t.Errorf("%q, %v", got, err)
		}
		succeed(t, m.Stop(ctx, in))
	}
}
