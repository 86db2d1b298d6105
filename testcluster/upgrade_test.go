//go:build linux

package testcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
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
		s := c.AwaitSettled(smokeTimeout, generation)
		s.Instances = slices.DeleteFunc(s.Instances, func(i Instance) bool { return i.Phase == "lost" })
		known = pids(s)
		for instance, pid := range known {
			if pid == 0 {
				return fmt.Errorf("no process of %s is seen", instance)
			}
		}
		return nil
	})
	return known
}

// keeperUpgraded is what an agent logs when it has replaced its keeper in place.
const keeperUpgraded = "the keeper process, which supervises services, now runs this release"

func awaitNewKeeper(t *testing.T, n *Node) {
	t.Helper()
	Await(t, "the keeper is of the later release", smokeTimeout, func() error {
		if log := n.LogTail(1000); !strings.Contains(log, keeperUpgraded) {
			return errors.New("its agent does not say so")
		}
		return nil
	})
}

// TestNewReleaseRestartsNothing_Long: node after node gets a release that names instances by another rule. The unchanged model, deployed through any
// of them and composed by each leader, leaves every process alone; a change restarts what it changes.
func TestNewReleaseRestartsNothing_Long(t *testing.T) {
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

// released is a running cluster of a release.
func released(t *testing.T, r release.Release, options ...Option) *Cluster {
	t.Helper()
	Require(t)
	t.Parallel()
	return Start(t, 3, append(options, WithAgent(r.Program(t)))...)
}

// upgradeRolling follows docs/guides/UPGRADE.md, and calls after with each upgraded node. The leader is second, so that either
// release may lead the other.
func upgradeRolling(t *testing.T, c *Cluster, after func(*Node)) {
	t.Helper()
	c.AddProgram(must(t, agentOnce), "isonomia") // under the race detector it would not start within the leases of old releases
	leader := c.WaitLeader()
	for i := range 3 {
		n := c.Node((leader.index + 2 + i) % 3)
		n.Restart()
		c.AwaitMembers(3)
		c.WaitLeader()
		after(n)
	}
}

// upgradeCold cuts the power of all machines, and starts them with this program.
func upgradeCold(t *testing.T, c *Cluster) {
	t.Helper()
	program, up := Build(t), c.Up()
	for _, n := range up {
		n.PowerOff()
	}
	c.AddProgram(program, "isonomia")
	for _, n := range up {
		n.switchOnUnready(t)
	}
	c.WaitLeader()
}

// upgradeFrom upgrades a cluster of a release in the way that is supported: node by node from the latest, and otherwise cold.
func upgradeFrom(t *testing.T, c *Cluster, r release.Release, after func(*Node)) {
	t.Helper()
	if r == release.Latest {
		upgradeRolling(t, c, after)
		return
	}
	upgradeCold(t, c)
	c.AwaitMembers(len(c.Nodes()))
	for _, n := range c.Nodes() {
		after(n)
	}
}

// procFile returns a file of /proc about the process of a service.
func procFile(t *testing.T, c *Cluster, service, name string) (text string) {
	t.Helper()
	Await(t, "a process of "+service, smokeTimeout, func() error {
		in := where(t, c, service)
		r := c.NodeNamed(in.Node).Exec(t.Context(), "/bin/cat", fmt.Sprintf("/proc/%d/%s", in.PID, name))
		text = r.Stdout
		return r.Failure()
	})
	return text
}

// isLimited reports whether the kernel holds a service to resources { disk = "64MiB" }.
func isLimited(t *testing.T, c *Cluster, service string) bool {
	t.Helper()
	return strings.Contains(strings.Join(strings.Fields(procFile(t, c, service, "limits")), " "), "Max file size 67108864")
}

// TestDeployDuringAnUpgrade_Long: while releases are mixed, an upgraded node refuses new files, and names the nodes that it waits for.
// It still rolls back, so each release reads the other's log entries.
//
//ci:share-9
func TestDeployDuringAnUpgrade_Long(t *testing.T) {
	c := released(t, release.Latest)
	site := func(version int) string {
		return writeModel(t, map[string]string{"site/index.html": fmt.Sprint(version), "services.hcl": `
service "site" {
  type     = "fileset"
  package  = "./site"
  settings = { stateDirs = "uploads" }
}`}, nil)
	}
	for version := range 3 {
		deployed(t, c.Node(0).DeployDir(site(version)))
	}
	waiting, generation := []string{"n1", "n2", "n3"}, uint64(3)
	upgradeRolling(t, c, func(upgraded *Node) {
		if waiting = slices.DeleteFunc(waiting, func(name string) bool { return name == upgraded.Name }); len(waiting) == 0 {
			return
		}
		says(t, upgraded.DeployDir(site(3)), ExitFailed, append([]string{"new files cannot be deployed"}, waiting...)...)
		deployed(t, cli(t, upgraded, "rollback", "--yes"))
		generation++
		c.AwaitSettled(smokeTimeout, generation)
	})
	Await(t, "the end of the upgrade", smokeTimeout, func() error { return c.Node(0).DeployDir(site(3)).Failure() })
	c.AwaitSettled(smokeTimeout, generation+1)
}

// TestCheckpointOfARelease_Long has recover write the checkpoint, which otherwise takes thousands of log entries.
//
//ci:core
//ci:releases
//soak:releases
func TestCheckpointOfARelease_Long(t *testing.T) {
	t.Parallel()
	for _, r := range release.Selected() {
		t.Run(string(r), func(t *testing.T) {
			c := released(t, r)
			n := c.Node(0)
			deployed(t, n.DeployDir(writeModel(t, map[string]string{"schema/1.sql": "CREATE TABLE line (word text);", "services.hcl": `
service "store" {
  type    = "sqlite-database"
  package = "./schema"
}
distribution {
  pin = { store = ["n1"] }
}`}, nil)))
			deployed(t, cli(t, n, "snapshot", "store"))
			before := records(t, n)
			c.Node(1).PowerOff()
			c.Node(2).PowerOff()
			Await(t, "a recovery", smokeTimeout, func() error { return cli(t, n, "recover", "--yes").Failure() })
			c.AwaitSettled(smokeTimeout, 1)
			if found, _ := filepath.Glob(filepath.Join(n.DataDir(), "raft", "*", "snapshots", "*", "state.bin")); len(found) == 0 {
				t.Fatal("the release wrote no checkpoint")
			}
			upgradeCold(t, c)
			c.AwaitSettled(smokeTimeout, 1)
			stillRecorded(t, n, before)
			whenIdle(t, n, "restore", "--yes", "store@1")
		})
	}
}

// TestNobodyNoticesAnUpgrade: under load no request fails and no process ends, and later updates go unnoticed, too.
//
//soak:timing
func TestNobodyNoticesAnUpgrade(t *testing.T) {
	soak.Only(t)
	c := released(t, release.Latest, WithSystems("web"))
	web := visit(t, c.Node(0), Model{Services: []Service{{Name: "web", DependsOn: []string{"db"}, Pin: []string{"n2"}, Extra: quick},
		{Name: "db", Exclusive: true, Pin: []string{"n3"}, Extra: quick}}})
	starts := startsOf(c, "")
	upgradeRolling(t, c, func(n *Node) {
		if n.Name != "n2" { // its keeper waits if it relays a visitor's lasting connection
			awaitNewKeeper(t, n)
		}
		web.deploy(web.model, ExitDone)
		web.more(200)
	})
	if more := startsOf(c, "") - starts; more > 0 {
		t.Errorf("%d processes were started", more)
	}
	web.change(ExitDone, func(*Service) {})
	web.undisturbed()
	awaitNewKeeper(t, c.NodeNamed("n2"))
}
