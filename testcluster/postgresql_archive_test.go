package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// awaitChains awaits that postgres has so many chains, and returns them, the newest first.
func awaitChains(t *testing.T, n *Node, want int) (chains []api.Snapshot) {
	t.Helper()
	Await(t, "the chains", 2*smokeTimeout, func() error {
		all, err := n.API().Snapshots(t.Context(), "", "postgres")
		if chains = slices.DeleteFunc(all, func(x api.Snapshot) bool { return x.CoversFrom.IsZero() }); err == nil && len(chains) != want {
			err = fmt.Errorf("want %d: %+v", want, chains)
		}
		return err
	})
	return chains
}

// timeBefore returns the time as psql prints it, and then runs a statement as the superuser.
func timeBefore(t *testing.T, n *Node, statement string) string {
	t.Helper()
	at, err := clientSQL(t, n, "SELECT now()")
	if err == nil {
		err = cli(t, n, "exec", "postgres", "--", "psql", "-Xc", statement, "db").Failure()
	}
	succeeded(t, err)
	return at
}

func cliSays(t *testing.T, n *Node, succeeds bool, want string, args ...string) {
	t.Helper()
	r := cli(t, n, args...)
	if t.Log(args, "\n"+r.Stdout+r.Stderr); (r.Code == 0) != succeeds || !strings.Contains(strings.Join(strings.Fields(r.Stdout+r.Stderr), " "), want) {
		t.Fatalf("exit code %d; want %q", r.Code, want)
	}
}

// TestDroppedTableFromRemote_Long brings a table back from the moment before its loss, on a cluster that has only the remote.
//
//ci:core
func TestDroppedTableFromRemote_Long(t *testing.T) {
	t.Parallel()
	needs(t, postgresPrograms)
	c := Start(t, 1)
	n := c.Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	key := addSiteRemote(t, n)
	awaitChains(t, n, 1)
	deployed(t, cli(t, n, "snapshot", "db")) // the recovery must not load it
	addItem(t, n, 1000)
	at := timeBefore(t, n, "DROP TABLE item")
	cliSays(t, n, true, "in the snapshot of its database server, postgres", "backup", "run")
	cliSays(t, n, true, "of its WAL archive, passed", "drill", "db")
	gap := time.Now().Format(time.RFC3339Nano)

	n = replaceSite(t, c, 1).Node(0)
	cliSays(t, n, true, "is restored as part of postgres", "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes")
	awaitChains(t, n, 2)
	for _, wrong := range []string{"2001-01-01 00:00", gap, "2999-01-01 00:00"} {
		cliSays(t, n, false, "not in the WAL archive of postgres, which covers 2", "restore", "db", "--at", wrong, "--yes")
	}
	if got, err := clientSQL(t, n, "SELECT to_regclass('item') IS NULL"); got != "t" {
		t.Fatalf("the recovered database has the table: %v", err)
	}
	deployed(t, cli(t, n, "exec", "postgres", "--", "psql", "-Xc", "CREATE TABLE bystander ()"))
	cliSays(t, n, true, "as it was at", "restore", "db", "--at", at, "--from-backup", "latest", "--yes")
	addItem(t, n, 1001)
	deployed(t, cli(t, n, "exec", "postgres", "--", "psql", "-Xc", "TABLE bystander"))
}

// TestServerGoesBackAndForth_Long restores a server to two times of a chain that a restart has not ended.
func TestServerGoesBackAndForth_Long(t *testing.T) {
	needs(t, postgresPrograms)
	n := real(t, 1).Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("")+carriedClient)))
	awaitChains(t, n, 1)
	early := timeBefore(t, n, "DELETE FROM item WHERE id > 10")
	deployed(t, n.DeployDir(carriedModel(t, carrierService(`settings = { max_connections = 50 }`)+carriedClient)))
	addItem(t, n, 10)
	afterLastCommit := time.Now()
	cliSays(t, n, true, "as it was at", "restore", "postgres", "--at", early, "--yes")
	addItem(t, n, 1000)
	if old := awaitChains(t, n, 2)[1]; old.Stored > 1<<20 {
		t.Errorf("a little WAL took %d bytes", old.Stored)
	}
	if _, err := n.API().Restore(t.Context(), api.RestoreRequest{Service: "postgres", At: afterLastCommit}); err != nil {
		t.Fatal(err)
	}
	addItem(t, n, 11)
	awaitChains(t, n, 3)
	cliSays(t, n, true, "postgres", "check", "--restore")
	cliSays(t, n, true, " covers 2", "snapshots")
}

// TestArchiveTrouble_Long follows a chain through a stuck archiver and lost WAL, and into another system.
func TestArchiveTrouble_Long(t *testing.T) {
	t.Parallel()
	needs(t, postgresPrograms)
	n := Start(t, 1).Node(0)
	model := carriedModel(t, carrierService("")+carriedClient)
	deployed(t, n.DeployDir(model))
	awaitChains(t, n, 1)
	addItem(t, n, 1000)
	at := timeBefore(t, n, "DROP TABLE item")
	deployed(t, cli(t, n, "snapshot", "postgres"))
	inSpool := func(script string) {
		deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", `cd "$0"/state/default/postgres@postgresql/spool; `+script, nodeDir+"/data"))
	}
	problem := func(code string) {
		Await(t, code, 2*time.Minute, func() error {
			if r := cli(t, n, "status", "--json"); !strings.Contains(r.Stdout, code) {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
	}
	inSpool("chmod 500 .")
	cliSays(t, n, false, "has not copied segment", "snapshot", "postgres")
	problem("archive_stuck")
	inSpool("for f in ../live/pg_wal/archive_status/*.ready; do mv $f ${f%ready}done; done; chmod 700 .")
	problem("archive_gap")
	awaitChains(t, n, 2)

	deployed(t, n.DeployDir(model, "--system", "staging"))
	for _, service := range []string{"db", "postgres"} {
		cliSays(t, n, true, "as it was at", "restore", service, "--system", "staging", "--from-system", "default", "--at", at, "--yes")
		cliSays(t, n, true, "DELETE 1001", "exec", "client", "--system", "staging", "--", "sh", "-c", `psql "$URL" -Xc "DELETE FROM item"`)
	}
}

// TestChainOutlivesPrimary_Long goes back to before a switchover and a failover, with WAL that only a replica had.
func TestChainOutlivesPrimary_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 3)
	n := c.Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("replicas = 1")+carriedClient)))
	awaitChains(t, n, 1)
	addItem(t, n, 1000)
	first := where(t, c, "postgres").Node
	deployed(t, cli(t, n, "drain", first, "--yes"))
	addItem(t, n, 1001)
	n = c.NodeNamed(first)
	Await(t, "a replica in sync", 2*smokeTimeout, func() error {
		r := cli(t, n, "status", "--json")
		if !strings.Contains(r.Stdout, `"sync"`) {
			return fmt.Errorf("%+v", r)
		}
		return cli(t, n, "snapshot", "postgres").Failure()
	})
	Await(t, "a copy of the WAL from before its clone", smokeTimeout, func() error {
		if holders := awaitChains(t, n, 1)[0].Holders; len(holders) < 2 {
			return fmt.Errorf("held by %v", holders)
		}
		return nil
	})
	at := timeBefore(t, n, "DELETE FROM item")
	c.NodeNamed(where(t, c, "postgres").Node).PowerOff()
	Await(t, "the failover", 3*smokeTimeout, func() error { return cli(t, n, "snapshot", "postgres").Failure() })
	addItem(t, n, 0)
	awaitChains(t, n, 1)
	cliSays(t, n, true, "as it was at", "restore", "db", "--at", at, "--yes")
	addItem(t, n, 1002)
}

// TestGapClosesWithThePrimarysReturn_Long has the only copy of a chain go down with the primary, as in the moments before its second.
func TestGapClosesWithThePrimarysReturn_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 3)
	n := c.Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("replicas = 1\nstate {\ncopies = 1\ntake_over = \"2s\"\n}")+carriedClient)))
	statusHas := func(text string, want bool) {
		t.Helper()
		Await(t, "status", 3*smokeTimeout, func() error {
			if r := cli(t, n, "status", "--json"); r.Stdout == "" || strings.Contains(r.Stdout, text) != want {
				return fmt.Errorf("want %q: %v: %+v", text, want, r)
			}
			return nil
		})
	}
	statusHas(`"sync"`, true)
	deployed(t, cli(t, n, "snapshot", "postgres"))
	addItem(t, n, 1000)
	inTheGap := timeBefore(t, n, "DELETE FROM item")
	primary := c.NodeNamed(where(t, c, "postgres").Node)
	primary.PowerOff()
	n = c.Up()[0]
	statusHas("until "+primary.Name+" is online again", true)
	primary.PowerOn()
	statusHas("archive_gap", false)
	whenIdle(t, n, "restore", "postgres", "--at", inTheGap, "--yes")
	addItem(t, n, 1001)
}

// TestChainsExpire_Long restores from a remote a time whose chain the cluster has dropped, after a take-over from a copy.
func TestChainsExpire_Long(t *testing.T) {
	t.Parallel()
	needs(t, postgresPrograms)
	c := Start(t, 3)
	n := c.Node(0)
	addSiteRemote(t, n)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("state {\n every = \"20s\"\n keep = 1\n copies = 2\n}")+carriedClient)))
	home := c.NodeNamed(where(t, c, "postgres").Node)
	if home == n {
		n = c.Node(1)
	}
	deployed(t, cli(t, n, "snapshot", "postgres"))
	at, deleted := timeBefore(t, n, "DELETE FROM item"), time.Now()
	Await(t, "the end of the first chain", 5*time.Minute, func() error {
		deployed(t, cli(t, n, "check", "--restore")) // the newest verified chain stays
		all, err := n.API().Snapshots(t.Context(), "", "postgres")
		if slices.ContainsFunc(all, func(x api.Snapshot) bool { return !x.CoversFrom.IsZero() && x.CoversFrom.Before(deleted) }) {
			return fmt.Errorf("%+v", all)
		}
		return err
	})
	home.PowerOff()
	Await(t, "the take-over", 2*smokeTimeout, func() error { return cli(t, n, "restore", "postgres", "--take-over", "--force", "--yes").Failure() })
	addItem(t, n, 0)
	cliSays(t, n, true, "as it was at", "restore", "db", "--at", at, "--yes")
	addItem(t, n, 1000)
}

// TestArchiveOnAWorker_Long restores a database to a time, and a whole system into another, with the servers on a worker.
func TestArchiveOnAWorker_Long(t *testing.T) {
	needs(t, postgresPrograms)
	t.Parallel()
	c := New(t, 2)
	n := c.Node(0)
	n.Start()
	token, err := n.CreateToken("--role", "worker")
	succeeded(t, err)
	c.Node(1).Start(WithJoin("--join", n.Bind()), WithEnv("ISONOMIA_TOKEN="+token))
	c.AwaitMembers(2)
	model := carriedModel(t, carrierService("")+carriedClient+`distribution { pin = { postgres = ["n2"] } }`)
	deployed(t, n.DeployDir(model))
	deployed(t, cli(t, n, "snapshot"))
	addItem(t, n, 1000)
	at := timeBefore(t, n, "UPDATE pg_class SET relfilenode = 999999 WHERE relname = 'item'") // a file that is missing
	cliSays(t, n, true, `"db.damaged"`, "restore", "db", "--at", at, "--yes")
	cliSays(t, n, false, "The last snapshot that was explicitly requested is postgres@", "restore", "--yes")
	deployed(t, cli(t, n, "gc", "--strays", "--yes"))
	addItem(t, n, 1001)
	cliSays(t, n, true, "postgres:5433", "ports")

	deployed(t, cli(t, n, "snapshot"))
	deployed(t, n.DeployDir(model, "--system", "staging"))
	cliSays(t, n, true, "The data of db is restored as part of the data of postgres", "restore", "--system", "staging", "--from-system", "default", "--yes")
	cliSays(t, n, true, "DELETE 1002", "exec", "client", "--system", "staging", "--", "sh", "-c", `psql "$URL" -Xc "DELETE FROM item"`)
}

// TestFailoverKeepsAFormerPrimary_Long takes a server over onto a node whose old data have commits that no snapshot has.
//
//soak:failovers
func TestFailoverKeepsAFormerPrimary_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 3, WithoutInvariants())
	n := c.Node(0)
	c.AwaitVoters(3)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("state { copies = 3 }")+carriedClient+`distribution { pin = { postgres = ["n2", "n3"], client = ["n1"] } }`)))
	for range 2 {
		deployed(t, cli(t, n, "snapshot", "postgres"))
		Await(t, "three copies", smokeTimeout, func() error {
			all, err := n.API().Snapshots(t.Context(), "", "postgres")
			if err == nil && len(all[0].Holders) < 3 {
				err = fmt.Errorf("held by %v", all[0].Holders)
			}
			return err
		})
		addItem(t, n, 1000)
		home := c.NodeNamed(where(t, c, "postgres").Node)
		home.PowerOff()
		Await(t, "the take-over", 2*smokeTimeout, func() error { return cli(t, n, "restore", "postgres", "--take-over", "--force", "--yes").Failure() })
		Await(t, "the database", smokeTimeout, func() error { _, err := clientSQL(t, n, "SELECT"); return err })
		home.Revive()
		c.AwaitVoters(3)
	}
	all, err := n.API().Snapshots(t.Context(), "", "postgres")
	i := slices.IndexFunc(all, func(x api.Snapshot) bool { return x.Stray })
	if i < 0 {
		t.Fatalf("no stray among %+v: %v", all, err)
	}
	deployed(t, cli(t, n, "restore", fmt.Sprint("postgres@", all[i].Generation), "--yes"))
	addItem(t, n, 1001)
}
