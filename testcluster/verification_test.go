package testcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// awaitOutput waits until a command prints a text.
func awaitOutput(t *testing.T, n *Node, text string, args ...string) {
	t.Helper()
	Await(t, text, 2*smokeTimeout, func() error {
		if r := cli(t, n, args...); !strings.Contains(r.Stdout, text) {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
}

// A program that keeps writing is frozen for its scheduled snapshots, which are verified without being asked.
func TestFrozenSnapshotsAreVerified_Long(t *testing.T) {
	c := real(t, 1)
	n := c.Node(0)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": `
service "counter" {
  type = "process"
  run { command = ["sh", "-c", "cd $STATE_DIRECTORY; echo >> starts; while :; do echo >> a; echo >> b; sleep 0.02; done"] }
  state {
    every  = "1s"
    freeze = true
  }
}`}, nil)))
	awaitOutput(t, n, `"verified"`, "snapshots", "--json")
	says(t, cli(t, n, "check", "--restore"), 0, "1 snapshot verified, 0 bad")
	if starts, err := os.ReadFile(filepath.Join(n.DataDir(), "state/default/counter/starts")); err != nil || len(starts) != 1 {
		t.Errorf("it was started %d times: %v", len(starts), err)
	}
}

const verifiedDatabase = `
service "books" {
  type       = "postgresql-database"
  depends_on = ["server"]
  settings = {
    postgresqlPort       = dep.server.port.sql
    postgresqlRuntimeDir = "/tmp/server"
  }
  state { every = %q }
}
service "notes" {
  type = "fileset"
  state { every = "1s" }
}`

func TestVerificationOfADatabase_Long(t *testing.T) {
	needs(t, "/usr/lib/postgresql/*/bin/initdb")
	c := real(t, 1)
	n := c.Node(0)
	deploy := func(every string) {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(adoptModel, postgresServer) + fmt.Sprintf(verifiedDatabase, every)}, nil)))
	}
	psql := func(statements, then string) {
		t.Helper()
		succeeded(t, (&mover{c: c}).ask(n, "server", `psql -h /tmp/server -p $PORT -U postgres -d books -v ON_ERROR_STOP=1 -Xqc "`+statements+`"`+then))
	}
	// Only a restore builds the index again, and calls the changed function.
	snapshotWithKey := func(body string) {
		psql("CREATE OR REPLACE FUNCTION key(i int) RETURNS int IMMUTABLE LANGUAGE sql AS '"+body+"'; CREATE UNIQUE INDEX IF NOT EXISTS k ON t (key(i))", "")
		deployed(t, cli(t, n, "snapshot", "books"))
	}
	awaitShell := func(what, script string) {
		t.Helper()
		Await(t, what, 4*smokeTimeout, func() error {
			if r := n.Exec(t.Context(), "/bin/sh", "-c", script, dataDir+"/stage/.scratch"); r.Code != 0 {
				return errors.New(r.Stdout + r.Stderr)
			}
			return nil
		})
	}
	deploy("24h")
	psql("CREATE TABLE t AS SELECT generate_series(1, 2) AS i", "")
	snapshotWithKey("SELECT i")
	says(t, cli(t, n, "check", "--restore"), 0, "of books can be restored")
	snapshotWithKey("SELECT 1")
	says(t, cli(t, n, "check", "--restore"), ExitFailed, "of books cannot be restored", "could not create unique index", "does not protect your data")
	awaitOutput(t, n, "snapshot_bad", "status", "--json")
	says(t, cli(t, n, "snapshots", "books"), 0, "BAD", "could not create unique index")
	says(t, cli(t, n, "restore", "--yes", "books@2"), 0, "could not be rebuilt", "CREATE UNIQUE INDEX k")
	snapshotWithKey("SELECT i")

	snapshotWithKey("SELECT i FROM pg_sleep(1000)")
	checked := make(chan Result, 1)
	go func() { checked <- cli(t, n, "check", "--restore") }()
	awaitShell("a scratch server at work", `pgrep -f '^postgres:.*CREATE INDEX' && touch "$0/left"`)
	n.KillAgent()
	<-checked
	awaitShell("its end", `! pgrep -af '^postgres:.*CREATE INDEX|wal_level=[m]inimal'`)
	n.Start()
	awaitShell("its files to go", `! ls "$0/left"`)

	psql("BEGIN; LOCK t; SELECT pg_sleep(1000)", " >/dev/null 2>&1 &")
	deploy("1s")
	awaitOutput(t, n, "snapshot_failing", "status", "--json")
	awaitShell("a new file", `touch "${0%/stage/*}/state/default/notes/live/new"`)
	awaitOutput(t, n, "notes    2", "snapshots", "notes")
	psql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", "") // on SIGTERM, the server would wait for that session
}
