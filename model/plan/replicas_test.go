package plan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// pgCluster has nodes that redirect and have PostgreSQL 15.
type pgCluster struct {
	*modeltest.Cluster
	t *testing.T
}

func newPGCluster(t *testing.T, nodes int) pgCluster {
	c := pgCluster{modeltest.NewCluster(t, nodes), t}
	c.Upgrade()
	for _, n := range c.S.Nodes.All() {
		c.Redirect(n.Name)
		c.Announce(types.AttrPostgreSQL, "15:glibc 2.36:", n.Name)
	}
	return c
}

// pgOn returns a model whose server is pinned to a node, unless that is "". Its client is on n3.
func pgOn(node, more string) string {
	if node == "" {
		return modeltest.CarriedDatabase(more) + modeltest.Pin(`web = ["n3"]`)
	}
	return modeltest.CarriedDatabase(more) + modeltest.Pin(fmt.Sprintf(`web = ["n3"], pg = [%q]`, node))
}

// replicated deploys a server on n1 with a replica in sync on n2.
func (c pgCluster) replicated(more string) {
	c.t.Helper()
	c.Run(pgOn("n1", "replicas = 1\n"+more))
	c.has("n1: n2")
	c.Sync("n2")
}

// has lets the leader decide, and checks the primary and the replicas.
func (c pgCluster) has(want string) {
	c.t.Helper()
	if c.Decide(); c.Replicas() != want {
		c.t.Fatalf("the server is on %q, want %q; instances: %s", c.Replicas(), want, c.Where())
	}
}

// adapts lets an adaptation bring the server to a node.
func (c pgCluster) adapts(node string) {
	c.t.Helper()
	c.Decide()
	c.says(c.Where(), fmt.Sprintf("db@%s ", node), fmt.Sprintf("pg@%s ", node))
	c.Settle()
}

func (c pgCluster) says(got any, wants ...string) {
	c.t.Helper()
	for _, want := range wants {
		if text := fmt.Sprint(got); !strings.Contains(text, want) {
			c.t.Fatalf("%q is not in: %s", want, text)
		}
	}
}

func TestPinnedServerFailsOverAndSwitchesBack(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	web := c.Instance("web")
	c.says(web.Spec.Env["URL"], "@24", ":5432/db")
	c.says(web.Spec.Env["READ"], "@24", ":5433/db")
	c.Fenced("n1")
	c.has("n1: n2")
	c.Promote("n2")
	c.adapts("n2")
	c.has("n2: n1 n3")
	in := c.Intent(c.S.Systems.At("default").Intent)
	reasons := plan.PlacementReasons(c.S, in, modeltest.Parse(t, pgOn("n1", "replicas = 1")))
	if why := strings.Join(reasons[c.Instance("pg").Key], "; "); why == "" || strings.Contains(why, "pinned") {
		t.Errorf("it runs on n2 because %s", why)
	}
	c.Sync("n3")
	c.has("n2: n3")
	c.Unchanged(pgOn("n1", "replicas = 1"))
	c.Up("n1")
	c.has("n2: n3 n1")
	c.says(c.Where(), "pg@n2")
	c.Sync("n1")
	c.adapts("n1")
	c.has("n1: n3 n2")
	c.Sync("n2")
	c.has("n1: n2")
	if c.Instance("web").Key != web.Key || c.S.Snapshots.Len() > 0 {
		t.Errorf("the client restarted, or %d snapshots were taken", c.S.Snapshots.Len())
	}
}

func (c pgCluster) refuses(text string, wants ...string) {
	c.t.Helper()
	_, diags := c.Compose(text)
	if !diags.HasErrors() {
		c.t.Fatalf("not refused:\n%s", text)
	}
	c.says(diags[0].Summary+" "+diags[0].Detail+" "+diags[0].Hint, wants...)
}

// rollBack settles a rollback to an intent, without its data.
func (c pgCluster) rollBack(intent uint64) {
	c.t.Helper()
	m, diags := plan.ComposeRollback(c.S, "default", intent, nil)
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: fmt.Sprint("back", c.Index), Kind: state.KindRollback, Target: intent, Source: c.Intent(intent).Source})...)
	c.Settle()
}

func TestRollbackLeavesAPromotedServerWhereItIs(t *testing.T) {
	t.Parallel()
	for _, returns := range []bool{false, true} {
		c := newPGCluster(t, 3)
		c.replicated("")
		c.Run(pgOn("", "replicas = 1"))
		web := c.Instance("web").Key
		c.Run(pgOn("", "replicas = 1\n settings = { work_mem = \"8MB\" }"))
		c.Fenced("n1")
		c.Promote("n2")
		c.adapts("n2")
		if returns {
			c.Up("n1")
		}
		c.rollBack(2)
		c.says(c.Where(), "db@n2 pg@n2")
		if c.Instance("pg").Spec.Settings["work_mem"] != "" || c.Instance("web").Key != web || c.S.Snapshots.Len() > 0 {
			t.Errorf("the setting stayed, the client restarted, or data were saved: %+v", c.Instance("pg").Spec)
		}
	}
}

func TestPromotionOverridesTheRulesOfPlacement(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Run(modeltest.CarriedDatabase("replicas = 1\n anti_affinity { services = [\"web\"] }") +
		"distribution {\n sticky = \"stateful\"\n pin = { db = [\"n1\"], web = [\"n2\", \"n3\"] }\n}")
	c.has("n1: n2")
	c.Sync("n2")
	c.Fenced("n1")
	var memory reconcile.Memory
	decide := func() {
		for range 3 {
			var cmds []state.Command
			cmds, memory, _ = reconcile.Decide(c.S, c.View(time.Minute), memory, modeltest.Epoch)
			c.Must(cmds...)
		}
	}
	decide()
	c.Promote("n2")
	decide()
	c.Settle()
	decide()
	c.says(c.Where(), "db@n2 pg@n2 web@n3")
}

func TestChangingReplicasRestartsNothing(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	more := pgOn("n1", "replicas = 2\n strict = true")
	p := c.Plan(more)
	if c.says(p.Changes, "change pg", "from 1 to 2", "strict"); len(p.Added) > 0 {
		t.Fatalf("restarts: %v", p.Changes)
	}
	c.Run(more)
	c.has("n1: n2 n3")
	c.rollBack(1)
	if c.has("n1: n2"); c.S.PolicyOf(modeltest.Server).Strict {
		t.Error("strict is not undone")
	}
	c.Deploy(modeltest.Service("other", ""))
	c.has("n1: n2")
	c.Settle()
	c.has("n1:")
}

func TestMoveWithoutReplicasIsASwitchover(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	const public = `port "main" { expose = "public" }`
	c.Run(pgOn("n1", public))
	web := c.Instance("web")
	c.says(c.Plan(pgOn("n2", public)).Changes, "switchover, once a replica on n2", "its data moves with pg")
	c.Deploy(pgOn("n2", public))
	c.has("n1: n2")
	c.Sync("n2")
	c.has("n1: n2")
	if len(c.S.UpdateUnderWay("default").Saved) > 0 {
		t.Error("the wrong snapshots would be taken ahead")
	}
	c.Settle()
	c.has("n2:")
	if returns, lack := timelines.ChooseReturns(c.S, "default", c.Intent(1)); c.Instance("web").Key != web.Key || c.S.Snapshots.Len()+len(returns)+len(lack) > 0 {
		t.Errorf("the client restarted, or data are saved or restored: %v %v", returns, lack)
	}
}

func TestDrainSwitchesOverAndReplacesReplicas(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 4)
	c.Announce(state.AttrZone, "b", "n3")
	c.Run(pgOn("n1", "replicas = 1"))
	c.has("n1: n3")
	c.Sync("n3")
	c.Drain("n1", true)
	c.adapts("n3")
	c.has("n3: n1 n2")
	c.says(plan.MayLeave(config.ParseKnown, c.S, "id-n1"), "is removed once another replica is in sync")
	c.Sync("n1")
	c.has("n3: n1 n2")
	c.Sync("n2")
	c.has("n3: n2")
	c.Drain("n4", true)
	c.Drain("n2", true)
	c.has("n3: n2")
	c.says(plan.DrainedReplicas(config.ParseKnown, c.S, "default"), "on n2 cannot be replaced")
	if why := plan.MayLeave(config.ParseKnown, c.S, "id-n1") + plan.MayLeave(config.ParseKnown, c.S, "id-n2"); why != "" {
		t.Error(why)
	}
	c.Fenced("n3")
	c.says(plan.MayLeave(config.ParseKnown, c.S, "id-n2"), "the primary is not running")
}

func TestReplicaIsReplacedOnlyForLastingTrouble(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	if why, _ := snapshots.Garbage(c.S, "id-n2", "default", "pg", types.PostgreSQLServer); why != "" || !snapshots.Hosts(c.S, "id-n2", modeltest.Server) {
		t.Errorf("the replica's node is not entitled to the data: %s", why)
	}
	c.Down("n2")
	c.has("n1: n2")
	c.Up("n2")
	c.Must(state.ReportReplica{Component: modeltest.Server, Node: "id-n2", Problem: "disk full"})
	c.has("n1: n2")
	_, memory, _ := reconcile.Decide(c.S, c.View(0), reconcile.Memory{}, modeltest.Epoch)
	cmds, _, _ := reconcile.Decide(c.S, c.View(0), memory, modeltest.Epoch.Add(reconcile.ReplicaPatience))
	c.Must(cmds...)
	c.says(c.Replicas(), "n1: n2 n3")
	c.Sync("n3")
	c.Down("n1")
	c.has("n1: n2 n3")
}

func TestRebootingReplicaIsAwaited(t *testing.T) {
	t.Parallel()
	for model, atOnce := range map[string]string{"": "n1: n2", "strict = true": "n1: n2 n3"} {
		c := newPGCluster(t, 3)
		c.replicated(model)
		c.Must(state.SwitchOff{ID: "id-n2", Epoch: c.S.Nodes.At("id-n2").Epoch})
		c.has(atOnce)
		_, memory, _ := reconcile.Decide(c.S, c.View(0), reconcile.Memory{}, modeltest.Epoch)
		cmds, _, _ := reconcile.Decide(c.S, c.View(0), memory, modeltest.Epoch.Add(reconcile.RebootPatience))
		c.Must(cmds...)
		c.says(c.Replicas(), "n1: n2 n3")
	}
}

func TestNodesThatCannotHaveAReplica(t *testing.T) {
	t.Parallel()
	const rules = "replicas = 1\n resources { memory = \"1GB\" }\n constraint {\n attribute = \"disks\"\n value = \"ssd\"\n}\n"
	for _, x := range []struct{ attribute, value, why string }{
		{types.AttrPostgreSQL, "17:glibc 2.36:", "the node has PostgreSQL 17, but the data needs version 15"},
		{types.AttrPostgreSQL, "15:glibc 2.41:", "sorts text with glibc 2.41"},
		{types.AttrPostgreSQL, "", "no PostgreSQL"},
		{state.AttrArch, "arm64", "architecture arm64"},
		{state.AttrMemory, "500MB", "does not have enough memory"},
		{state.AttrNetwork, "", "closed port"},
		{"disks", "hdd", "ssd"},
	} {
		c := newPGCluster(t, 3)
		for name, value := range map[string]string{state.AttrArch: "amd64", state.AttrMemory: "2GB", "disks": "ssd"} {
			c.Announce(name, value, "n1", "n2")
		}
		c.Announce(x.attribute, x.value, "n2")
		c.says(c.Plan(pgOn("n1", rules)).Warnings, "nodes for only 0", x.why)
		c.refuses(pgOn("n1", rules+"strict = true"), "is strict", x.why)
		c.Run(pgOn("n1", rules))
		c.has("n1:")
		c.says(plan.ReplicaObstacles(config.ParseKnown, c.S, modeltest.Server)[0], "n2", x.why)
	}
}

func TestReplicaPrefersANodeWithTheExtensions(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Announce(types.AttrPostgreSQL, types.FormatInstallations([]types.Installation{{Major: 15, Extensions: []string{"postgis", "vector"}}}), "n1", "n3")
	c.Run(pgOn("n1", "replicas = 1"))
	c.has("n1: n3")
	c.says(c.Plan(pgOn("n1", "replicas = 2")).Warnings, "n2 lacks PostgreSQL extensions", "postgis, vector")
}

func TestReplicaKeepsRoomForItsServerAlone(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	const needs = "resources { memory = \"1GB\" }\n"
	c.Announce(state.AttrMemory, "1500MB", "n1", "n2")
	c.replicated(needs)
	c.refuses(pgOn("n1", needs+"replicas = 1")+modeltest.Service("big", needs), "cannot be placed on any node")
	c.MustCompose(pgOn("n1", needs) + modeltest.Service("big", needs))
	c.Run(pgOn("n2", needs+"replicas = 1"))
	c.has("n2: n1")
}
