package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRollbackKeepsWhatTheClusterChose(t *testing.T) {
	t.Parallel()
	process := func(name, value, more string) string {
		return fmt.Sprintf("service %q {\ntype = \"process\"\nrun {\ncommand = [\"run\", %s]\n}\n%s\n}\n", name, value, more)
	}
	model := func(version string) string {
		return process("changed", version, modeltest.Port) +
			process("client", `"${dep.changed.host}:${dep.changed.port.http}"`, `depends_on = ["changed"]`) +
			process("db", `"db"`, "state {}\n"+modeltest.Port) +
			process("everywhere", `"all"`, `instances = "all"`) +
			process("pair", `"pair"`, "instances = 2\nport \"http\" {\nassign = \"shared\"\n}")
	}
	first, second := model(`"1"`), model(`"2"`)
	adapt := func(c *modeltest.Cluster) {
		p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(c.S.Systems.At("default").Intent), nil)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("adapt", c.Index), Kind: state.KindAdapt, Intent: c.S.Systems.At("default").Intent, At: modeltest.Epoch})...)
		c.Settle()
	}
	drainNodeOf := func(c *modeltest.Cluster, service string) string {
		node := c.S.NodeName(c.Instance(service).Node)
		c.Drain(node, true)
		adapt(c)
		return node
	}
	restart := func(c *modeltest.Cluster, services ...string) {
		in := c.Intent(c.S.Systems.At("default").Intent)
		p, _ := plan.Restarting(config.ParseKnown, c.S, in, plan.Restart{Services: services})
		c.Must(p.Commands(diff.Draft{ID: "restart", Kind: state.KindRestart, Intent: in.Number, At: modeltest.Epoch})...)
		c.Settle()
	}
	stories := map[string]func(*modeltest.Cluster){
		"new numbers": func(c *modeltest.Cluster) { c.Run(modeltest.Service("other", "")); c.Run(second) },
		"new numbers, restarts": func(c *modeltest.Cluster) {
			c.Run(modeltest.Service("other", ""))
			c.Run(second)
			restart(c, "client", "db")
		},
		"a node is still drained": func(c *modeltest.Cluster) { c.Run(second); drainNodeOf(c, "changed") },
	}
	for _, service := range []string{"changed", "client", "db", "pair"} {
		stories["a drain of "+service] = func(c *modeltest.Cluster) {
			c.Run(second)
			c.Drain(drainNodeOf(c, service), false)
			adapt(c)
		}
	}
	for name, story := range stories {
		c := modeltest.NewCluster(t, 4)
		c.Drain("n4", true)
		c.Run(first)
		if story(c); name == "new numbers" {
			c.Drain("n4", false) // as if it joined
			adapt(c)
		}
		where, ports := c.Where(), c.Ports()
		back, diags := plan.ComposeRollback(c.S, "default", 1, nil)
		p := diff.Diff(c.S, "default", back)
		if diags.HasErrors() || len(p.Added) != 1 || len(p.Gone) != 1 || !slices.Equal(p.Added[0].Spec.Command, []string{"run", "1"}) {
			t.Errorf("%s: only the changed service should start, but the plan is %v: %v", name, p.Changes, diags)
			continue
		}
		rollBackTo(t, c, 1)
		if c.Settle(); c.Where() != where || c.Ports() != ports {
			t.Errorf("%s: %s with %s became %s with %s", name, where, ports, c.Where(), c.Ports())
		}
	}
}

func TestRollbackUndoesTheChoicesOfAModel(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	text := modeltest.Service("web", modeltest.Port)
	c.Run(text)
	where, keys := c.Where(), c.Keys()
	other := map[bool]string{true: "n2", false: "n1"}[where == "web@n1"]
	for _, change := range []string{modeltest.Pin(fmt.Sprintf("web = [%q]", other)), `ids "ports" { private = "5000-5001" }`} {
		if c.Run(text + change); slices.Equal(c.Keys(), keys) {
			t.Fatalf("%s changes nothing", change)
		}
		c.Back(1)
		if c.Settle(); !slices.Equal(c.Keys(), keys) {
			t.Errorf("after %s, the rollback gives %s with %s", change, c.Where(), c.Ports())
		}
	}
}

func TestUndoneDeploymentLeavesAServiceWhereItWasDrainedTo(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	text := modeltest.Service("web", "")
	c.Run(text)
	node := strings.TrimPrefix(c.Where(), "web@")
	c.Drain(node, true)
	c.Deploy(text + modeltest.Service("broken", ""))
	c.Advance(c.Instance("broken")) // it is prepared, and never starts
	for range 10 {
		for _, r := range c.S.ServiceInstances("default", "web") {
			c.Advance(r)
		}
	}
	c.Drain(node, false)
	moved := c.Instance("web")
	back, diags := plan.ComposeRollback(c.S, "default", 1, nil)
	if diags.HasErrors() || moved.Phase != state.Active || len(back.Instances) != 1 || back.Instances[0].Key != moved.Key {
		t.Errorf("web is %s on %s, and the rollback has %v: %v", moved.Phase, moved.Node, back.Instances, diags)
	}
}
