//go:build linux

package testcluster

import (
	"strings"
	"testing"
)

// TestRestoreOverDamage_Long: a database with a dependent is restored although it cannot be dumped, or although its
// damage shows in no dump. What no snapshot has stays until gc --strays.
func TestRestoreOverDamage_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb")
	c := real(t, 2)
	n := c.Node(0)
	deployed(t, n.DeployDir(postgresLines(t, &mover{from: n, to: c.Node(1)}, n.Name, 10)))
	cli := func(args ...string) string {
		t.Helper()
		r := n.CLI(t.Context(), args...)
		deployed(t, r)
		return r.Stdout + r.Stderr
	}
	sql := func(statement string) string {
		t.Helper()
		r := n.Exec(t.Context(), "/bin/sh", "-ec", `for s in /tmp/server/.s.PGSQL.*[0-9]; do :; done; `+execPsql+` -h /tmp/server -p "${s##*.}" -U postgres -d lines -XAtqc "$0"`, statement)
		deployed(t, r)
		return strings.TrimSpace(r.Stdout)
	}
	sql("CREATE MATERIALIZED VIEW derived AS TABLE bulk")
	cli("snapshot", "lines")
	for _, relation := range []string{"derived", "bulk"} {
		sql("UPDATE pg_class SET relfilenode = 999999 WHERE relname = '" + relation + "'") // a file that is missing
		if said := cli("restore", "lines@1", "--yes"); strings.Contains(said, `"lines.damaged"`) != (relation == "bulk") {
			t.Errorf("over a damaged %s: %s", relation, said)
		}
		if rows := sql("SELECT count(*) FROM " + relation); rows != "10" {
			t.Errorf("%s has %s rows", relation, rows)
		}
	}
	for _, gc := range [][2]string{{"--strays=false", "lines.damaged"}, {"--strays", ""}} {
		cli("gc", "--yes", gc[0])
		if kept := sql("SELECT datname FROM pg_database WHERE datname LIKE 'lines.%'"); kept != gc[1] {
			t.Errorf("after gc %s: %q", gc[0], kept)
		}
	}
}
