package reconcile_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Services leave a drained node with their states, those that may run nowhere else wait, and nothing new comes.
func TestDrain(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	text := modeltest.Service("db", "state {}") + modeltest.Service("web", `depends_on = ["db"]`) + modeltest.Service("fixed", "") + "distribution {\n pin = { db = [\"n1\", \"n2\"], fixed = [\"n1\"] }\n}\n"
	c.Run(text)
	on := c.S.NodeName(c.Instance("db").Node)
	other := map[string]string{"n1": "n2", "n2": "n1"}[on]
	c.Drain(on, true)
	then, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(1), nil)
	if diags.HasErrors() || then.Empty() || !slices.ContainsFunc(then.Changes, func(ch diff.Change) bool {
		return ch.Service == "db" && ch.Action == diff.ActMove && strings.Contains(strings.Join(ch.Reasons, " "), "is drained")
	}) {
		t.Fatalf("%+v, %v", then, diags)
	}
	if got := c.Decide(); !slices.Equal(got, []string{state.KindAdapt}) {
		t.Fatalf("the leader decides %q", got)
	}
	c.Settle()
	if c.Instance("db").Node != "id-"+other || c.S.Custody.At(dbCustody).Node != "id-"+other {
		t.Errorf("%s; custody %+v", c.Where(), c.S.Custody.At(dbCustody))
	}
	for _, r := range c.S.SystemInstances("default") {
		if c.S.NodeName(r.Node) == on {
			t.Errorf("%s is left on %s, %s", r.Service, on, r.Phase)
		}
	}
	c.Drain("n1", on != "n1") // n1, to which fixed is pinned, last
	c.Drain("n1", true)
	c.Decide()
	c.Settle()
	if strings.Contains(c.Where(), "fixed") {
		t.Errorf("fixed was placed: %s", c.Where())
	}
	c.Drain("n1", false)
	c.Decide()
	c.Settle()
	if !strings.Contains(c.Where(), "fixed@n1") {
		t.Errorf("fixed did not come back: %s", c.Where())
	}
}

// A service that stops on a drained node is still in the model.
func TestDrainSaysWhyItStops(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Run(modeltest.Service("fixed", "") + "distribution {\n pin = { fixed = [\"n1\"] }\n}\n")
	c.Drain("n1", true)
	p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(1), nil)
	want := []string{"node n1 is drained, and no other node may run the service now"}
	if diags.HasErrors() || len(p.Changes) != 1 || p.Changes[0].Action != diff.ActStop || !slices.Equal(p.Changes[0].Reasons, want) {
		t.Errorf("%+v, %v", p.Changes, diags)
	}
}

// Looking changes nothing, and says what the leader will do.
func TestWhatIf(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	c.Run(modeltest.Service("a", "") + modeltest.Service("b", "") + modeltest.Service("c", ""))
	before := c.S
	victim := c.Instance("a").Node
	then := plan.WithNodes(c.S, func(n state.Node) state.Node { n.Down = true; return n }, victim, "id-nobody")
	p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, then, c.Intent(1), nil)
	if diags.HasErrors() || len(p.Changes) == 0 || c.S != before || c.S.Nodes.At(victim).Down {
		t.Fatalf("%+v, %v", p, diags)
	}
	c.Down(c.S.NodeName(victim))
	c.Decide()
	g, _ := c.S.Generation("default", 2)
	if g.Digest != p.Digest {
		t.Errorf("the leader made %s, not %s", g.Digest, p.Digest)
	}
}
