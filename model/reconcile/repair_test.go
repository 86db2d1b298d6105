package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// advance lets every instance go on, but those of one service that cannot be prepared.
func advance(c *modeltest.Cluster, blocked string) {
	for range 10 {
		for _, r := range c.S.SystemInstances("default") {
			if r = c.S.Instances.At(r.Key); r.Service != blocked || r.Phase != state.Planned {
				c.Advance(r)
			}
		}
	}
}

// After a node's death every instance starts that can. The one that cannot holds up only what depends on it, and State says when it is tried again.
func TestRepairsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	services := modeltest.Service("shop", "") + modeltest.Service("cart", `depends_on = { shop = "shop" }`) + modeltest.Service("mailer", "")
	c.Run(services + modeltest.Pin(`shop = ["n1"], cart = ["n1"], mailer = ["n1"]`))
	c.Run(services)
	c.Down("n1")
	c.Decide()
	advance(c, "shop")
	c.Fail("shop")
	if m := c.Instance("mailer"); m.Phase != state.Active {
		t.Errorf("the mailer is %s: %s", m.Phase, state.CanStart(c.S, m))
	}
	if r := c.Instance("cart"); r.Phase != state.Prepared || !strings.Contains(state.CanStart(c.S, r), "shop") {
		t.Errorf("what depends on it is %s: %s", r.Phase, state.CanStart(c.S, r))
	}
	cmds, _, wake := reconcile.Decide(c.S, c.View(0), reconcile.Memory{}, modeltest.Epoch)
	c.Must(cmds...)
	if in := c.Intent(c.S.Systems.At("default").Intent); in.Outcome != state.Stuck || !strings.Contains(in.Reason, "shop on n2") || !in.Next.Equal(wake) {
		t.Errorf("%s until %v (%v): %s", in.Outcome, in.Next, wake, in.Reason)
	}
}

// An instance that leaves a drained node goes on there until its successor is prepared.
func TestDrainKeepsWhatCannotFollow(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	services := modeltest.Service("shop", "") + modeltest.Service("mailer", "")
	c.Run(services + modeltest.Pin(`shop = ["n1"], mailer = ["n1"]`))
	c.Run(services)
	c.Drain("n1", true)
	c.Decide()
	advance(c, "shop")
	c.Fail("shop")
	advance(c, "shop")
	old := state.Instance{}
	for _, r := range c.S.ServiceInstances("default", "shop") {
		if r.Obsolete {
			old = r
		}
	}
	if old.Phase != state.Active || !strings.Contains(state.CanStop(c.S, old), "is failed") {
		t.Errorf("the shop is %q: %s", old.Phase, state.CanStop(c.S, old))
	}
	if m := c.Instance("mailer"); m.Phase != state.Active || len(c.S.ServiceInstances("default", "mailer")) != 1 {
		t.Errorf("the mailer is %s on %s", m.Phase, m.Node)
	}
}

// A number that a stranger has on the new node is replaced by another, and given out again when the stranger has gone.
func TestStrangersNumber(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	taken := func(ports ...int) {
		t.Helper()
		for _, n := range c.S.Nodes.All() {
			c.Must(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: n.Host, StateMax: n.StateMax, Taken: ports})
		}
	}
	c.Run(modeltest.Service("web", modeltest.Port))
	if c.Ports() != "web@n1=8000" && c.Ports() != "web@n2=8000" {
		t.Fatal(c.Ports())
	}
	taken(8000, 8001)
	c.Decide()
	c.Settle()
	if !strings.HasSuffix(c.Ports(), "=8002") {
		t.Errorf("while strangers have two numbers: %s", c.Ports())
	}
	taken()
	c.Unchanged(modeltest.Service("web", modeltest.Port))
}

// A start that was given up is no progress. If it were, the old dependent would wait for its successor, which waits for that state.
func TestGivenUpStartKeepsNobodyUp(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	model := modeltest.Service("db", "state {}") + modeltest.Service("web", `activates_after = ["db"]`) + modeltest.Pin(`db = ["n1"]`)
	c.Run(model)
	c.Deploy(strings.Replace(model, `"run"`, `"run1"`, 1))
	for i := 0; c.Instance("db").Phase != state.Starting; i++ {
		if i == 20 {
			t.Fatal("the second db does not start")
		}
		for _, r := range c.S.ServiceInstances("default", "db") {
			c.Advance(c.S.Instances.At(r.Key))
		}
	}
	db := c.Instance("db")
	c.Deploy(strings.NewReplacer(`"run"`, `"run2"`, `"n1"`, `"n2"`).Replace(model))
	for range 20 {
		for _, r := range c.S.SystemInstances("default") {
			if r = c.S.Instances.At(r.Key); r.Key != db.Key || r.Phase != state.Starting || state.CanSave(c.S, r) == "" {
				c.Advance(r)
			}
		}
	}
	if why := state.CanSettle(c.S, "default"); why != "" {
		t.Errorf("it does not settle: %s", why)
	}
}
