package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// serverPair is a server with one replica. The client runs on the third node, which gets no copy.
type serverPair struct {
	t                      *testing.T
	c                      *Cluster
	home, primary, replica *Node
}

func startServerPair(t *testing.T, more string) *serverPair {
	needs(t, postgresPrograms)
	c := real(t, 3)
	c.AwaitVoters(3)
	p := &serverPair{t: t, c: c, home: c.Node(0)}
	p.deploy("replicas = 1\n" + more)
	if p.primary, p.replica = c.Node(1), c.Node(2); where(t, c, "postgres").Node != p.primary.Name {
		p.swap()
	}
	awaitReplica(t, c, p.replica)
	return p
}

func (p *serverPair) deploy(body string) {
	p.t.Helper()
	server := carrierService(fmt.Sprintf("constraint { expression = node.name != %q }\n%s", p.home.Name, body))
	deployed(p.t, p.home.DeployDir(carriedModel(p.t, server+carriedClient+fmt.Sprintf("distribution {\n  pin = { client = [%q] }\n}\n", p.home.Name))))
}

func (p *serverPair) swap() { p.primary, p.replica = p.replica, p.primary }

// awaitHint returns the words of the hint of a problem, without the first.
func (p *serverPair) awaitHint(code, text string) (words []string) {
	p.t.Helper()
	Await(p.t, code, smokeTimeout, func() error {
		all, err := p.home.API().Overview(p.t.Context(), true)
		i := slices.IndexFunc(all.Problems, func(x api.Problem) bool { return x.Code == code && strings.Contains(x.Message, text) })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("%+v", all.Problems))
		}
		words = strings.Fields(all.Problems[i].Hint)[1:]
		return nil
	})
	return words
}

func (p *serverPair) strays() int {
	var all []api.Snapshot
	succeeded(p.t, p.home.Query(p.t.Context(), &all, "snapshots", "postgres"))
	return len(slices.DeleteFunc(all, func(s api.Snapshot) bool { return !s.Stray }))
}

// TestPromote_Long switches over, replaces a primary that hangs, and then goes on with a replica that lacks a commit.
//
//soak:failovers
func TestPromote_Long(t *testing.T) {
	p := startServerPair(t, `state { take_over = "never" }`)
	says(t, cli(t, p.home, "promote", "postgres", "--to", p.home.Name, "--yes"), ExitFailed, "cannot run on "+p.home.Name)
	says(t, cli(t, p.home, "promote", "db", "--yes"), ExitDone, "is on "+p.replica.Name, "no acknowledged commit is lost")
	p.swap()
	addItem(t, p.home, 1000)
	awaitReplica(t, p.c, p.replica)

	serverOn{p.primary, system}.hang()
	says(t, cli(t, p.home, append(p.awaitHint("primary_failing", "you must promote the replica"), "--yes")...), ExitDone, "is demoted", "no acknowledged commit is lost")
	p.swap()
	addItem(t, p.home, 1001)
	awaitReplica(t, p.c, p.replica)

	_, err := clientSQL(t, p.home, "UPDATE item SET name = name") // a new clone has replayed no commit yet
	succeeded(t, err)
	p.c.Partition([]*Node{p.replica}, []*Node{p.home, p.primary})
	addItem(t, p.home, 1002)
	p.primary.PowerOff()
	p.c.Heal()
	p.awaitHint("failover_blocked", "no replica is in sync")
	Await(t, "the plan", smokeTimeout, func() error { return cli(t, p.home, "promote", "postgres", "--dry-run").Failure() })
	plan := cli(t, p.home, "promote", "postgres", "--dry-run")
	if _, err := (serverOn{p.replica, system}).ask("SELECT 1"); err == nil { // after a long partition it is no replica any more, and has stopped
		says(t, plan, ExitDone, "the newest commit on "+p.replica.Name)
	}
	says(t, cli(t, p.home, "promote", "postgres", "--yes"), ExitDone, "is on "+p.replica.Name, "may lack the newest commits", "commits that are missing from the promoted replica are lost")
	p.swap()
	addItem(t, p.home, 1002)
	p.deploy("replicas = 0") // so that no clone saves what the former primary has
	before := p.strays()
	p.replica.Revive()
	Await(t, "gc to save the lost commit", smokeTimeout, func() error {
		if r := cli(t, p.home, "gc", "--yes"); p.strays() == before {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// crashBoth cuts the power of both nodes. The primary's comes back, without the last commit.
func (p *serverPair) crashBoth() {
	addItem(p.t, p.home, 1000)
	forget := serverOn{p.primary, system}.markWAL()
	addItem(p.t, p.home, 1001)
	p.replica.PowerOff()
	p.primary.PowerOff()
	forget()
	p.primary.Revive()
}

//soak:failovers
func TestLostCommitsAreReported_Long(t *testing.T) {
	p := startServerPair(t, "")
	p.crashBoth()
	addItem(t, p.home, 1001)
	addItem(t, p.home, 1002)
	p.replica.Revive()
	says(t, cli(t, p.home, p.awaitHint("commits_lost", "the replica on "+p.replica.Name)...), ExitDone, "stray")
	awaitReplica(t, p.c, p.replica)
	awaitReads(t, p.replica, 1003)
}

//soak:failovers
func TestStrictPrimaryAwaitsItsReplica_Long(t *testing.T) {
	p := startServerPair(t, "strict = true")
	p.crashBoth()
	says(t, cli(t, p.home, p.awaitHint("primary_failing", "start "+p.replica.Name)...), ExitDone, "without waiting for any replica")
	p.replica.Revive()
	p.swap()
	addItem(t, p.home, 1002)
	awaitReplica(t, p.c, p.replica)
}

// TestFailoverDuringARestoreOfTheServer_Long cuts the primary's power while it loads a chain.
//
//soak:failovers
func TestFailoverDuringARestoreOfTheServer_Long(t *testing.T) {
	p := startServerPair(t, `state { take_over = "1s" }`)
	deployed(t, cli(t, p.home, "snapshot", "postgres"))
	addItem(t, p.home, 1000)
	then, err := clientSQL(t, p.home, "SELECT now()")
	succeeded(t, err)
	var restore sync.WaitGroup
	defer restore.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	restore.Go(func() { p.home.CLI(ctx, "restore", "postgres", "--at", then, "--yes") })
	Await(t, "the load", smokeTimeout, func() error {
		_, err := os.Stat(serverOn{p.primary, system}.path("new/live"))
		return err
	})
	p.primary.PowerOff()
	addItem(t, p.home, 1001)
}
