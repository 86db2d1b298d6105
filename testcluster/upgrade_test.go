//go:build linux

package testcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"
)

// digest names what a node would deploy.
func digest(t *testing.T, n *Node, dir string) string {
	t.Helper()
	r := cli(t, n, "plan", "--json", dir)
	var plan struct{ Digest string }
	if err := json.Unmarshal([]byte(r.Stdout), &plan); err != nil || plan.Digest == "" {
		t.Fatalf("plan: %v: %s", err, r.Stdout)
	}
	return plan.Digest
}

// knownPIDs awaits that a generation is settled and every process is seen: an agent that was just started has not looked yet.
func knownPIDs(t *testing.T, c *Cluster, generation uint64) (known map[string]int) {
	t.Helper()
	Await(t, "processes", smokeTimeout, func() error {
		known = pids(c.AwaitSettled(smokeTimeout, generation))
		for instance, pid := range known {
			if pid == 0 {
				return fmt.Errorf("no process of %s is seen", instance)
			}
		}
		return nil
	})
	return known
}

func awaitNewKeeper(t *testing.T, n *Node) {
	t.Helper()
	Await(t, "the keeper is of the later release", smokeTimeout, func() error {
		if log := n.LogTail(1000); !strings.Contains(log, "the keeper runs this release now") {
			return errors.New("its agent does not say so")
		}
		return nil
	})
}

// TestNewReleaseRestartsNothing: node after node gets a release that names instances by another rule. The unchanged model, deployed through any
// of them and composed by each leader, leaves every process alone; a change restarts what it changes.
func TestNewReleaseRestartsNothing(t *testing.T) {
	c := real(t, 3)
	m := Chain(4)
	dir := m.Write(t)
	deployed(t, c.Node(0).DeployDir(dir))
	before := knownPIDs(t, c, 1)
	later := c.AddProgram(LaterBuild(t), "isonomia-later")
	for i, n := range c.Nodes() {
		n.Restart(WithProgram(later))
		c.AwaitMembers(3)
		awaitNewKeeper(t, n)
		if changed := m.WithVersion("2").Write(t); i == 0 && digest(t, n, changed) == digest(t, c.Node(1), changed) {
			t.Error("the later release names new instances like this one: the test shows nothing")
		}
		deployed(t, n.DeployDir(dir))
		deployed(t, c.Node((i+1)%3).DeployDir(dir))
	}
	old := c.WaitLeader()
	old.StopGracefully() // after a kill it would have three seconds to come back, or its services would rightly move
	now := c.WaitLeader()
	deployed(t, now.DeployDir(dir))
	old.Start(WithProgram(later))
	c.AwaitMembers(3)
	if after := knownPIDs(t, c, 1); !maps.Equal(after, before) {
		t.Fatalf("%v became %v", before, after)
	}
	if s, err := now.Status(); err != nil || s.Generation != 1 {
		t.Fatalf("the unchanged model made generation %d: %v", s.Generation, err)
	}

	deployed(t, now.Deploy(m.WithVersion("2", "s4")))
	after := knownPIDs(t, c, 2)
	for instance, pid := range before {
		if changed := after[instance] != pid; changed != (instance[:2] == "s4") {
			t.Errorf("s4 was changed: %s had process %d and has %d", instance, pid, after[instance])
		}
	}
	if len(after) != len(before) {
		t.Errorf("%v became %v", before, after)
	}
}

// earlierBuild compiles the commit that $ISONOMIA_UPGRADE_FROM names, or else the last one with the StateVersion before this one.
func earlierBuild(t testing.TB) string {
	t.Helper()
	const checkout = `from=${ISONOMIA_UPGRADE_FROM:-$(git log -1 --format=%H -G'^const StateVersion' -- model/state)^}
git archive "$from" | tar -x -C "$0"`
	dir := t.TempDir()
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", checkout, dir)
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the earlier release needs the history of this repository: %v: %s", err, out)
	}
	return must(t, func() (string, error) { return buildIn(dir, "isonomia", ".", false, "-trimpath") })
}

// TestNobodyNoticesAnUpgrade: a cluster of the earlier release gets this one as docs/UPGRADE.md says, under load. No request fails and no process ends.
// Afterwards the old snapshots can be restored, and updates go on unnoticed.
func TestNobodyNoticesAnUpgrade(t *testing.T) {
	soakOnly(t)
	c := real(t, 3, WithAgent(earlierBuild(t)), WithSystems("web"))
	web := visit(t, c.Node(0), Model{Services: []Service{{Name: "web", DependsOn: []string{"db"}, Pin: []string{"n2"}, Extra: quick},
		{Name: "db", Exclusive: true, Pin: []string{"n3"}, Extra: quick}}, Extra: `service "store" { type = "sqlite-database" }`})
	deployed(t, cli(t, c.Node(0), "snapshot", "store", "--system", "web"))
	starts, program, leader := startsOf(c, ""), c.AddProgram(Build(t), "isonomia-new"), c.WaitLeader()
	for i := range 3 {
		n := c.Node((leader.index + 1 + i) % 3)
		n.Restart(WithProgram(program))
		c.AwaitMembers(3)
		awaitNewKeeper(t, n)
		web.deploy(web.model, ExitDone)
		web.more(200)
	}
	Await(t, "the event that says what changes", smokeTimeout, func() error {
		if len(eventsOf(t, c, "upgraded")) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	web.deploy(web.model, ExitDone)
	if more := startsOf(c, "") - starts; more > 0 {
		t.Errorf("%d processes were started", more)
	}
	deployed(t, cli(t, c.Node(1), "restore", "store@1", "--system", "web", "--yes"))
	web.change(ExitDone, func(*Service) {})
	web.undisturbed()
}
