package testcluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// awaitReplica awaits that the server has its only replica on a node, in sync and with a port.
func awaitReplica(t *testing.T, c *Cluster, n *Node) {
	t.Helper()
	Await(t, "a replica in sync", smokeTimeout, func() error {
		s, err := c.settled(0)
		if err != nil {
			return err
		}
		if len(s.Replicas) != 1 || s.Replicas[0].Node != n.Name || s.Replicas[0].Status != "sync" || s.Replicas[0].Port == 0 || s.Replicas[0].Lag == nil {
			return fmt.Errorf("replicas: %+v", s.Replicas)
		}
		return nil
	})
}

// awaitWorkMem awaits a value of that setting at the client's URL in a variable, and returns when that server started.
func awaitWorkMem(t *testing.T, n *Node, variable, want string) (started string) {
	t.Helper()
	Await(t, "work_mem at "+variable, smokeTimeout, func() error {
		r := cli(t, n, "exec", "client", "--", "sh", "-c", `psql "$`+variable+`" -XAtc "SELECT current_setting('work_mem'), pg_postmaster_start_time()"`)
		var has bool
		if started, has = strings.CutPrefix(r.Stdout, want+"|"); !has {
			return fmt.Errorf("want %s: %+v", want, r)
		}
		return nil
	})
	return started
}

// TestPostgreSQLReplica_Long reloads a server, moves it to its replica, and cuts the power there. Only the first replica is a clone.
func TestPostgreSQLReplica_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 3)
	first, second := c.Node(1), c.Node(2)
	c.AwaitVoters(3)
	deployed(t, cli(t, first, "drain", c.Node(0).Name, "--yes")) // so that it gets no replica
	settings := ""
	deploy := func(primary *Node) {
		t.Helper()
		deployed(t, first.DeployDir(carriedModel(t, carrierService("replicas = 1\nstate { take_over = \"1s\" }\n"+settings)+carriedClient+
			fmt.Sprintf("distribution {\n  pin = { postgres = [%q], client = [%q] }\n}\n", primary.Name, first.Name))))
	}
	deploy(first)
	awaitReplica(t, c, second)
	addItem(t, first, 1000)
	awaitReads(t, second, 1001)
	starts := func(workMem string) string {
		t.Helper()
		return awaitWorkMem(t, first, "URL", workMem) + awaitWorkMem(t, first, "READ_URL", workMem)
	}
	before := starts("4MB")
	settings = `settings = { work_mem = "7MB" }`
	deploy(first)
	reloaded := starts("7MB")
	deployed(t, cli(t, first, "rollback", "--yes"))
	if back := starts("4MB"); reloaded != before || back != before {
		t.Errorf("the primary and the replica started at\n%sthen at\n%sand at\n%s", before, reloaded, back)
	}
	deploy(first)
	deploy(second)
	addItem(t, first, 1001)
	awaitReplica(t, c, first)
	addItem(t, first, 1002)
	second.PowerOff()
	addItem(t, first, 1003)
	awaitReads(t, first, 1004) // the primary, for lack of a replica
	awaitWorkMem(t, first, "URL", "7MB")
	second.Revive()
	awaitReplica(t, c, first) // the pin brings the primary back, once its node is in sync
	addItem(t, first, 1004)
	events := cli(t, first, "events", "--tail=-1").Stdout
	if !strings.Contains(events, "in a failover from "+second.Name) {
		t.Errorf("no promotion among the events:\n%s", events)
	}
	if strings.Count(events, "was cloned") != 1 || !strings.Contains(events, "was rewound") || strings.Contains(events, "through a snapshot") {
		t.Errorf("events:\n%s", events)
	}
}

// TestFailoverAfterARestore_Long takes a server with a replica back in time, and through a power cut of all machines. The replica
// must then have the restored data, and not those that it had streamed before.
//
//soak:failovers
func TestFailoverAfterARestore_Long(t *testing.T) {
	needs(t, postgresPrograms)
	c := real(t, 3)
	primary, replica := c.Node(1), c.Node(2)
	c.AwaitVoters(3)
	deployed(t, cli(t, primary, "drain", c.Node(0).Name, "--yes"))
	deployed(t, primary.DeployDir(carriedModel(t, carrierService("replicas = 1")+carriedClient+
		fmt.Sprintf("distribution {\n  pin = { postgres = [%q], client = [%q] }\n}\n", primary.Name, replica.Name))))
	awaitReplica(t, c, replica)
	deployed(t, cli(t, primary, "snapshot", "postgres"))
	addItem(t, replica, 1000)
	before, err := clientSQL(t, replica, "SELECT now()")
	_, deleteErr := clientSQL(t, replica, "DELETE FROM item")
	succeeded(t, err, deleteErr)
	deployed(t, cli(t, primary, "restore", "postgres", "--at", before, "--yes"))
	awaitReplica(t, c, replica)
	addItem(t, replica, 1001)
	for _, n := range c.Nodes() {
		n.PowerOff()
	}
	c.Node(0).PowerOn()
	replica.Revive()
	addItem(t, replica, 1002)
	primary.Revive()
	awaitReplica(t, c, replica)
	awaitReads(t, replica, 1003)
}

// startRestore begins to take a replicated database from 1001 items back to 1000. Only the primary has the dump.
func startRestore(t *testing.T) (primary, replica *Node) {
	t.Helper()
	needs(t, postgresPrograms)
	c := real(t, 3)
	primary, replica = c.Node(1), c.Node(2)
	c.AwaitVoters(3)
	deployed(t, cli(t, primary, "drain", c.Node(0).Name, "--yes"))
	deployed(t, primary.DeployDir(carriedModel(t, carrierService("replicas = 1\nstate { take_over = \"1s\" }")+carriedClient+
		fmt.Sprintf("distribution {\n  pin = { postgres = [%q], client = [%q] }\n}\n", primary.Name, replica.Name))))
	awaitReplica(t, c, replica)
	_, err := clientSQL(t, replica, "CREATE TABLE slow_to_load (n int CHECK (pg_sleep(n)::text = '')); INSERT INTO slow_to_load VALUES (2)")
	succeeded(t, err)
	deployed(t, cli(t, primary, "snapshot", "db"))
	addItem(t, replica, 1000)
	var restore sync.WaitGroup
	t.Cleanup(restore.Wait)
	restore.Go(func() { replica.CLI(t.Context(), "restore", "db", "--yes") })
	return primary, replica
}

// TestFailoverDuringARestore_Long cuts the primary's power once a restore has stopped the database, whose dump it alone had. The
// restore must go on in the promoted replica.
//
//soak:failovers
func TestFailoverDuringARestore_Long(t *testing.T) {
	primary, replica := startRestore(t)
	Await(t, "the load", smokeTimeout, func() error {
		s, err := replica.Status()
		if !slices.ContainsFunc(s.Instances, func(r Instance) bool { return r.Service == "db" && r.Phase == "restoring" }) {
			return errors.Join(err, errors.New("it has not begun"))
		}
		return nil
	})
	primary.PowerOff()
	addItem(t, replica, 1000)
}

// TestFailoverAsARestoreBegins_Long cuts the power before the replica's node has fetched the dump, unless that is very quick.
//
//soak:failovers
func TestFailoverAsARestoreBegins_Long(t *testing.T) {
	primary, replica := startRestore(t)
	awaitOutput(t, replica, "restore db@", "history")
	primary.PowerOff()
	replica.c.AwaitSettled(2*smokeTimeout, 3)
	history := cli(t, replica, "history").Stdout
	t.Log(history)
	if strings.Contains(history, "rolled back") {
		addItem(t, replica, 1001)
	} else {
		addItem(t, replica, 1000)
	}
}
