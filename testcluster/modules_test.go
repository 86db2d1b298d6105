//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// writeModel makes a directory of the files given, and programs by their names in it.
func writeModel(t *testing.T, files map[string]string, programs map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		mode := os.FileMode(0o644)
		if strings.HasPrefix(text, "#!") {
			mode = 0o755
		}
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	for name, program := range programs {
		if err := copyProgram(program, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const sqliteModel = `
service "staff" {
  type    = "sqlite-database"
  package = "./staff"
}

service "web" {
  type       = "process"
  package    = "./web"
  depends_on = ["staff"]
  port "http" {}
  run {
    command = ["bin/sqliteservice"]
    env = {
      HOST    = self.host
      PORT    = self.port.http
      DB      = dep.staff.path
      VERSION = "1"
    }
  }
  health {
    http = "/healthz"
  }
}

distribution {
  pin = { staff = [%q] }
}
`

// TestDatabaseMoves_Long: a database and the program that has it open go to another node, and nothing that was acknowledged is
// lost. Only the database is pinned: its user follows it.
func TestDatabaseMoves_Long(t *testing.T) {
	c := real(t, 3)
	model := func(node string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(sqliteModel, node),
			"staff/1.sql": "CREATE TABLE line (text TEXT);", "staff/2.sql": "INSERT INTO line VALUES ('first'); PRAGMA journal_mode = WAL;"},
			map[string]string{"web/bin/sqliteservice": SQLiteService(t)})
	}
	deployed(t, c.Node(0).DeployDir(model("n2")))
	c.AwaitSettled(smokeTimeout, 1)
	w := startWriter(t, c, c.Node(0), "web")
	for i, to := range []string{"n3", "n2", "n1"} { // also to where an old copy is
		w.moreWrites(t, 10)
		w.pause()
		deployed(t, c.Node(i).DeployDir(model(to)))
		settledAnswers(t, c, uint64(i+2), "1")
		s, err := c.Node(0).Status()
		if err != nil {
			t.Fatal(err)
		}
		for _, in := range s.Instances {
			if in.Node != to {
				t.Errorf("%s is on %s", in.Service, in.Node)
			}
		}
		w.moreWrites(t, 1)
		t.Logf("to %s: no write for %v", to, w.pause())
	}
	if text := w.nothingLost(t); !strings.HasPrefix(text, "first\n") || strings.Count(text, "first\n") != 1 {
		t.Errorf("the package's rows: %.50q", text)
	}
}

// TestDatabaseOutlivesAgents_Long: what is activated is found again by the next agent, and after a power cut.
func TestDatabaseOutlivesAgents_Long(t *testing.T) {
	c := real(t, 3)
	deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(sqliteModel, "n2"), "staff/1.sql": "CREATE TABLE line (text TEXT);"},
		map[string]string{"web/bin/sqliteservice": SQLiteService(t)})))
	c.AwaitSettled(smokeTimeout, 1)
	w := startWriter(t, c, c.Node(0), "web")
	w.moreWrites(t, 5)
	c.Node(1).KillAgent()
	c.Node(1).Revive()
	w.moreWrites(t, 5)
	c.Node(1).PowerOff()
	c.Node(1).Revive()
	c.AwaitMembers(3)
	settledAnswers(t, c, 1, "1")
	w.moreWrites(t, 5)
	w.nothingLost(t)
}

const postgresModel = `
service "server" {
  type      = "process"
  instances = 2
  port "sql" {
    listen = "service" # the names of its Unix sockets have the number
  }
  run {
    user    = "postgres"
    command = ["sh", "-ec", <<-EOT
      PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
      mkdir -p $SOCKET
      [ -s $STATE_DIRECTORY/data/PG_VERSION ] || initdb --no-sync -U postgres -A trust -D $STATE_DIRECTORY/data
      exec postgres -D $STATE_DIRECTORY/data -k $SOCKET -p $PORT -c listen_addresses=$HOST -c max_connections=20 -c shared_buffers=1MB
    EOT
    ]` + firstStart + `
    env = {
      HOST   = self.host
      PORT   = self.port.sql
      SOCKET = "%[1]s-${self.node}"
    }
  }
  provides_container "postgresql-database" {
    settings = {
      postgresqlPort       = self.port.sql
      postgresqlRuntimeDir = "%[1]s-${self.node}"
    }
  }
}

service "accounts" {
  type    = "postgresql-database"
  package = "./accounts"
}

service "web" {
  type       = "process"
  package    = "./web"
  depends_on = ["accounts"]
  port "http" {}
  run {
    command = ["bin/testservice"]
    env = {
      HOST    = self.host
      PORT    = self.port.http
      VERSION = "1"
    }
  }
  health {
    command = ["psql", "-h", dep.accounts.socket, "-p", dep.accounts.port, "-U", dep.accounts.user, "-d", dep.accounts.database, "-Atqc", "SELECT 1 FROM account"]
  }
}

distribution {
  pin = { server = ["n2", "n3"], accounts = [%[2]q] }
}
`

// TestServedDatabaseMoves_Long: a database on a PostgreSQL server goes to the server of another node. The servers are services of
// the same model, and its container.
func TestServedDatabaseMoves_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb")
	c := real(t, 3)
	sockets := filepath.Join(os.TempDir(), fmt.Sprintf("isopg%d-%d", os.Getpid(), c.Node(0).index+int(servers.Add(1))))
	t.Cleanup(func() {
		for _, n := range []string{"n2", "n3"} {
			os.RemoveAll(sockets + "-" + n)
		}
	})
	model := func(node string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(postgresModel, sockets, node),
			"accounts/1.sql": "CREATE TABLE account (name text PRIMARY KEY); INSERT INTO account VALUES ('root');"},
			map[string]string{"web/bin/testservice": TestService(t)})
	}
	deployed(t, c.Node(0).DeployDir(model("n2")))
	c.AwaitSettled(smokeTimeout, 1)
	want := "root\n"
	for i, to := range []int{2, 1} {
		want += fmt.Sprintf("user%d\n", i)
		sql(t, c, fmt.Sprintf("INSERT INTO account VALUES ('user%d')", i), "")
		deployed(t, c.Node(i).DeployDir(model(c.Node(to).Name)))
		settledAnswers(t, c, uint64(i+2), "1")
		if at := where(t, c, "accounts"); at.Node != c.Node(to).Name || where(t, c, "web").Node != at.Node {
			t.Errorf("accounts is on %s, web on %s", at.Node, where(t, c, "web").Node)
		}
		sql(t, c, "SELECT name FROM account ORDER BY name", want)
	}
	if r := cli(t, c.Node(0), "gc", "--yes"); r.Failure() != nil || !strings.Contains(r.Stdout, "n3") {
		t.Errorf("gc does not delete the old copy in the running server of n3: %s%v", r.Stdout, r.Failure())
	}
	sql(t, c, "SELECT name FROM account ORDER BY name", want)
}

var servers atomic.Int32 // counts the clusters with servers, for names of their own

// where is the instance of a service.
func where(t *testing.T, c *Cluster, service string) Instance {
	t.Helper()
	s, err := c.Node(0).Status()
	if err != nil {
		t.Fatal(err)
	}
	for _, in := range s.Instances {
		if in.Service == service && in.Phase == phaseActive {
			return in
		}
	}
	t.Fatalf("%s is active nowhere", service)
	return Instance{}
}

// sql asks the database accounts, wherever it is.
func sql(t *testing.T, c *Cluster, statement, want string) {
	t.Helper()
	r := cli(t, c.Node(0), "exec", "accounts", "--", "psql", "-Atqc", statement)
	if err := r.Failure(); err != nil || r.Stdout != want {
		t.Fatalf("%s: %q, not %q; %v", statement, r.Stdout, want, err)
	}
}

const foreignModel = `
service "accounts" {
  type     = "dysnomia"
  package  = "./accounts"
  settings = { module = "notes", deadline = "2s", greeting = %q }
}

service "other" {
  type = "process"
  run {
    command = ["sleep", "1000"]
  }
}
`

// TestForeignModules_Long: they are listed, and run by hand. A deployment whose module hangs goes back, and says which operation of which service hung where.
func TestForeignModules_Long(t *testing.T) {
	c := real(t, 1, WithAgentArgs("--allow-root"))
	n := c.Node(0)
	model := func(greeting string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(foreignModel, greeting),
			"accounts/libexec/dysnomia/notes": "#!/bin/sh\n[ \"$greeting\" != hang ] || [ $1 != activate ] || sleep 1000\necho \"$1 $(basename $2) $3 $greeting\"\n[ $1 != restore ] || exit 7\n"}, nil)
	}
	deployed(t, n.DeployDir(model("hello")))
	if r := n.CLI(t.Context(), "module", "run", "accounts", "snapshot"); r.Code != 0 || r.Stdout != "snapshot accounts notes hello\n" {
		t.Errorf("%d, %q, %q", r.Code, r.Stdout, r.Stderr)
	}
	if r := n.CLI(t.Context(), "module", "run", "accounts", "restore"); r.Code != 7 || r.Stdout != "restore accounts notes hello\n" {
		t.Errorf("%d, %q, %q", r.Code, r.Stdout, r.Stderr)
	}
	if r := n.CLI(t.Context(), "module", "run", "other", "lock"); r.Code != 2 || !strings.Contains(r.Stderr, "not of type dysnomia") {
		t.Errorf("of a process: %d, %q, %q", r.Code, r.Stdout, r.Stderr)
	}
	if r := n.CLI(t.Context(), "module", "list"); r.Code != 0 || !strings.Contains(r.Stdout, "process") || !strings.Contains(r.Stdout, "isonomia  n1") {
		t.Errorf("%d, %q, %q", r.Code, r.Stdout, r.Stderr)
	}
	pid := func() int {
		t.Helper()
		for _, i := range c.AwaitSettled(smokeTimeout, 1).Instances {
			if i.Service == "other" {
				return i.PID
			}
		}
		return 0
	}
	before := pid()
	r := n.CLI(t.Context(), "deploy", "--yes", model("hang"))
	if said := r.Stdout + r.Stderr; r.Code != ExitRolledBack || !strings.Contains(said, "module notes, operation activate") || !strings.Contains(said, "accounts") || !strings.Contains(said, "n1") {
		t.Errorf("%d\n%s", r.Code, said)
	}
	if r := n.CLI(t.Context(), "module", "run", "accounts", "snapshot"); r.Stdout != "snapshot accounts notes hello\n" || pid() != before {
		t.Errorf("after the rollback: %q, and other has pid %d instead of %d", r.Stdout, pid(), before)
	}
}
