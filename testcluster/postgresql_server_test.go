package testcluster

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const postgresPrograms = "/usr/lib/postgresql/*/bin/initdb"

// carriedClient is a database and a process that has its URLs.
const carriedClient = `
service "db" {
  type    = "postgresql-database"
  package = "./db"
}
service "client" {
  type       = "process"
  depends_on = ["db"]
  run {
    command = ["sleep", "1000000"]
    env     = { URL = dep.db.url, READ_URL = dep.db.read_url }
  }
}
`

// carrierService returns the service postgres, with more lines in its body.
func carrierService(body string) string {
	return fmt.Sprintf("service \"postgres\" {\n  type = \"postgresql\"\n  %s\n}\n", body)
}

// carriedModel writes a model whose package db makes the table item, with 1000 rows.
func carriedModel(t *testing.T, services string) string {
	t.Helper()
	return writeModel(t, map[string]string{"services.hcl": services,
		"db/schema.sql": "CREATE TABLE item (id serial PRIMARY KEY, name text); INSERT INTO item (name) SELECT 'ü' || generate_series(1, 1000);"}, nil)
}

// clientSQL runs statements as the service client, through dep.db.url.
func clientSQL(t *testing.T, n *Node, statements string) (string, error) {
	t.Helper()
	r := cli(t, n, "exec", "client", "--", "sh", "-c", `psql "$URL" -XAtqc "$0"`, statements)
	return strings.TrimSpace(r.Stdout), r.Failure()
}

// addItem awaits that the client finds so many rows, and adds one.
func addItem(t *testing.T, n *Node, rows int) {
	t.Helper()
	var got string
	Await(t, "the database", smokeTimeout, func() (err error) {
		got, err = clientSQL(t, n, "SELECT count(*) FROM item")
		return err
	})
	if _, err := clientSQL(t, n, "INSERT INTO item DEFAULT VALUES"); err != nil || got != fmt.Sprint(rows) {
		t.Fatalf("%s rows, want %d: %v", got, rows, err)
	}
}

// awaitReads awaits that dep.db.read_url leads the client to so many rows on a node.
func awaitReads(t *testing.T, from *Node, rows int) {
	t.Helper()
	Await(t, "reads from "+from.Name, smokeTimeout, func() error {
		r := cli(t, from, "exec", "client", "--", "sh", "-c", `psql "$READ_URL" -XAtc "SELECT inet_server_addr(), count(*) FROM item"`)
		if want := fmt.Sprintf("%s|%d", from.Address(), rows); strings.TrimSpace(r.Stdout) != want {
			return fmt.Errorf("want %s: %+v", want, r)
		}
		return nil
	})
}

func wantCarried(t *testing.T, n *Node, want string) {
	t.Helper()
	r := cli(t, n, "exec", "postgres", "--", "psql", "-XAtc", "SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_database WHERE datname LIKE 'db%'")
	if deployed(t, r); strings.TrimSpace(r.Stdout) != want {
		t.Fatalf("databases %q, want %q", r.Stdout, want)
	}
}

// TestPostgreSQLServer_Long takes a single server through a bad and a good setting, a power cut, a restore of its database, and gc.
func TestPostgreSQLServer_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 1)
	n := c.Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	addItem(t, n, 1000)
	awaitReads(t, n, 1001)
	before := where(t, c, "postgres")
	r := n.DeployDir(carriedModel(t, carrierService(`settings = { work_mem = "lots" }`)+carriedClient))
	if r.Code == 0 || !strings.Contains(r.Stdout+r.Stderr, `invalid value for parameter "work_mem"`) || where(t, c, "postgres").Since != before.Since {
		t.Fatalf("a bad setting: %+v", r)
	}
	deployed(t, n.DeployDir(carriedModel(t, carrierService(`settings = { max_connections = 50 }`)+carriedClient)))
	tuned := carrierService(`settings = { max_connections = 50, work_mem = "7MB" }`)
	deployed(t, n.DeployDir(carriedModel(t, tuned+carriedClient)))
	if got, err := clientSQL(t, n, "SHOW work_mem"); got != "7MB" {
		t.Errorf("work_mem is %q: %v", got, err)
	}
	if r := cli(t, n, "logs", "postgres"); strings.Count(r.Stdout, "fast shutdown") != 1 {
		t.Errorf("only max_connections needs a restart: %+v", r)
	}
	deployed(t, cli(t, n, "snapshot", "db"))
	addItem(t, n, 1001)
	n.PowerOff()
	n.Revive()
	addItem(t, n, 1002)
	awaitWorkMem(t, n, "URL", "7MB")
	c.AwaitSettled(smokeTimeout, 0)
	deployed(t, cli(t, n, "restore", "db", "--yes"))
	addItem(t, n, 1001)

	deployed(t, n.DeployDir(carriedModel(t, tuned)))
	wantCarried(t, n, "db.old db.stopped")
	deployed(t, cli(t, n, "gc", "--yes"))
	wantCarried(t, n, "")

	// A database that its server has lost, as by a restore to an earlier time, can begin anew.
	deployed(t, n.DeployDir(carriedModel(t, tuned+carriedClient)))
	deployed(t, n.DeployDir(carriedModel(t, tuned)))
	deployed(t, cli(t, n, "exec", "postgres", "--", "psql", "-Xc", `DROP DATABASE "db.stopped"`))
	cliSays(t, n, true, "postgres no longer has it", "gc", "--yes")
	deployed(t, n.DeployDir(carriedModel(t, tuned+carriedClient)))
	addItem(t, n, 1000)
}

// scriptedPostgres is a server as models ran it before the type postgresql.
const scriptedPostgres = `
service "postgres" {
  type = "process"
  port "main" { listen = "service" }
  run {
    user        = "postgres"
    dir         = self.state
    stop_signal = "SIGINT"
    command = ["sh", "-ec", <<-EOT
      PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
      [ -e db/PG_VERSION ] || { initdb -N -D db --auth-local=peer --auth-host=scram-sha-256; echo host all all all scram-sha-256 >> db/pg_hba.conf; }
      exec postgres -D db -k "$PWD" -h "$0" -p "$1"
    EOT
    , self.host, self.port.main]` + firstStart + `
  }
  provides_container "postgresql-database" {
    settings = { postgresqlPort = self.port.main, postgresqlRuntimeDir = self.state }
  }
}
`

// TestPostgreSQLReplacesScript_Long: the database follows when its server gets the type postgresql, and when that is rolled back.
func TestPostgreSQLReplacesScript_Long(t *testing.T) {
	needs(t, postgresPrograms)
	n := real(t, 1).Node(0)
	deployed(t, n.DeployDir(carriedModel(t, scriptedPostgres+carriedClient)))
	addItem(t, n, 1000)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	addItem(t, n, 1001)
	wantCarried(t, n, "db")
	deployed(t, cli(t, n, "rollback", "--yes"))
	addItem(t, n, 1002)
	deployed(t, cli(t, n, "gc", "--yes"))
	addItem(t, n, 1003)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	addItem(t, n, 1004)
}

// TestPostgreSQLLeavesMachine_Long moves a database from the machine's server into the model's, and collects the old copy.
func TestPostgreSQLLeavesMachine_Long(t *testing.T) {
	needs(t, postgresPrograms)
	n := real(t, 1).Node(0)
	asPostgres := func(script string) []string {
		return []string{"--reuid=postgres", "--regid=postgres", "--clear-groups", "sh", "-ec", "PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):/usr/bin; cd /tmp; " + script}
	}
	deployed(t, n.Exec(t.Context(), "/usr/bin/setpriv", asPostgres("initdb -N -E UTF8 -A trust machine; echo host all all all scram-sha-256 >> machine/pg_hba.conf")...))
	if _, err := n.Spawn(nil, "/usr/bin/setpriv", asPostgres("exec postgres -D machine -k /tmp/machine -h '*'")...); err != nil {
		t.Fatal(err)
	}
	outside := strings.Replace(carriedClient, `"./db"`, `"./db"`+"\n"+`settings = { postgresqlRuntimeDir = "/tmp/machine" }`, 1)
	deployed(t, n.DeployDir(carriedModel(t, outside)))
	addItem(t, n, 1000)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	addItem(t, n, 1001)
	old := asPostgres("psql -h /tmp/machine -XAtl | grep ^db.stopped")
	deployed(t, n.Exec(t.Context(), "/usr/bin/setpriv", old...))
	deployed(t, cli(t, n, "gc", "--yes"))
	if r := n.Exec(t.Context(), "/usr/bin/setpriv", old...); r.Code == 0 {
		t.Errorf("gc has left %s", r.Stdout)
	}
	deployed(t, n.Exec(t.Context(), "/usr/bin/setpriv", asPostgres("pg_ctl stop -D machine")...))
	wantCarried(t, n, "db")
	addItem(t, n, 1002)
}

// TestPostgreSQLMajorUpgrade_Long goes from the distribution's version to 17, or to that of make servers. The first attempt is rolled back.
//
//soak:versions
func TestPostgreSQLMajorUpgrade_Long(t *testing.T) {
	needs(t, postgresPrograms)
	programs := cmp.Or(testkit.Programs(), testkit.PostgreSQL17(t)+"/bin")
	const rest = carriedClient + `distribution { pin = { postgres = ["n1"] } }`
	c := real(t, 2)
	n := c.Node(0)
	major := func() string {
		got, err := clientSQL(t, n, "SELECT current_setting('server_version_num')::int / 10000")
		succeeded(t, err)
		return got
	}
	deployed(t, n.DeployDir(carriedModel(t, carrierService("replicas = 1")+rest)))
	awaitReplica(t, c, c.Node(1))
	addItem(t, n, 1000)
	older := major()
	newer, _, _ := strings.Cut(strings.TrimPrefix(n.Exec(t.Context(), filepath.Join(programs, "postgres"), "-V").Stdout, "postgres (PostgreSQL) "), ".")
	upgraded := carrierService(fmt.Sprintf("replicas = 1\nversion = %s\nsettings = { postgresqlPrograms = %q }", newer, programs)) + rest
	r := n.DeployDir(carriedModel(t, strings.Replace(upgraded, `"sleep"`, `"false"`, 1)))
	if addItem(t, n, 1001); r.Code == 0 || major() != older || !strings.Contains(cli(t, n, "events").Stdout, `database "db"`) {
		t.Fatalf("a failed upgrade has left version %s: %+v", major(), r)
	}
	r = n.DeployDir(carriedModel(t, upgraded))
	deployed(t, r)
	if addItem(t, n, 1002); major() != newer {
		t.Errorf("version %s after %+v", major(), r)
	}
	if r := n.DeployDir(carriedModel(t, carrierService("version = "+older)+carriedClient)); r.Code == 0 {
		t.Errorf("a downgrade: %+v", r)
	}
	addItem(t, n, 1003)
	awaitReads(t, c.Node(1), 1004)
}
