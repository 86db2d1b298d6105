//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

const adoptModel = `
service "server" {
  type = "process"
  port "sql" {
    listen = "service"
  }
  run {
    %s
    env = {
      HOST = self.host
      PORT = self.port.sql
    }
  }
}
`

const adoptedModel = `
service "books" {
  type       = "postgresql-database"
  depends_on = ["server"]
  settings = {
    postgresqlPort       = dep.server.port.sql
    postgresqlRuntimeDir = "/tmp/server"
    postgresqlPrograms   = "/tmp/tools"
    adopt                = true
  }
}
`

// TestAdoptedDatabase_Long: a service takes over a database that was there before it, after a snapshot. Without a snapshot it does not.
func TestAdoptedDatabase_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb")
	c := real(t, 1)
	n := c.Node(0)
	ctx, cancel := context.WithTimeout(t.Context(), 5*smokeTimeout) // for all steps together
	defer cancel()
	deployed(t, n.Exec(ctx, "/bin/sh", "-ec", `mkdir -m 755 /tmp/tools; echo fails > /tmp/tools/mode; printf %s "$0" > /tmp/tools/pg_dump; chmod 755 /tmp/tools/pg_dump`, failingDump))
	model := func(more string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(adoptModel, postgresServer) + more}, nil)
	}
	deployed(t, n.DeployDir(model("")))
	m := &mover{c: c}
	psql := func(database, statement string) error {
		return m.ask(n, "server", fmt.Sprintf(`psql -h /tmp/server -p $PORT -U postgres -d %s -v ON_ERROR_STOP=1 -Xqc "%s"`, database, statement))
	}
	if err := psql("postgres", "CREATE DATABASE books"); err != nil {
		t.Fatal(err)
	}
	if err := psql("books", "CREATE TABLE book AS SELECT 'Emma' AS title"); err != nil {
		t.Fatal(err)
	}
	marks := func(want int) {
		t.Helper()
		if err := psql("books", fmt.Sprintf("SELECT 1 / (count(*) = %d)::int FROM pg_db_role_setting", want)); err != nil {
			t.Errorf("the database does not have %d marks: %v", want, err)
		}
	}
	if r := n.CLI(ctx, "plan", model(adoptedModel)); !strings.Contains(r.Stdout, "books takes over an existing database") {
		t.Errorf("the plan does not say so: %s%s", r.Stdout, r.Stderr)
	}
	r := n.DeployDir(model(adoptedModel))
	if r.Code != ExitRolledBack || !strings.Contains(r.Stdout+r.Stderr, "left unchanged") {
		t.Fatalf("taken over without a snapshot: exit %d, %s%s", r.Code, r.Stdout, r.Stderr)
	}
	marks(0)
	deployed(t, n.Exec(ctx, "/bin/sh", "-ec", "echo well > /tmp/tools/mode"))
	deployed(t, n.DeployDir(model(adoptedModel)))
	marks(1)
	list := snapshots(t, n, "books")
	if len(list) != 1 || !strings.Contains(list[0].Why, "took it over") {
		t.Fatalf("its snapshots are %+v", list)
	}
	if r := n.CLI(ctx, "events"); !strings.Contains(r.Stdout, "is kept as snapshot 1") {
		t.Errorf("events do not say so: %s", r.Stdout)
	}
	if err := psql("books", "DROP TABLE book"); err != nil {
		t.Fatal(err)
	}
	deployed(t, n.CLI(ctx, "restore", "books@1", "--yes"))
	if err := psql("books", "SELECT 1 / count(*) FROM book WHERE title = 'Emma'"); err != nil {
		t.Errorf("restored: %v", err)
	}
}
