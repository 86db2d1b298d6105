package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// demote makes workers of nodes, each in a zone of its own.
func (c pgCluster) demote(names ...string) {
	for _, name := range names {
		c.S = plan.WithNodes(c.S, func(n state.Node) state.Node { n.Server = false; return n }, "id-"+name)
		c.Announce(state.AttrZone, name, name)
	}
}

func pgPinned(pins, more string) string {
	return modeltest.CarriedDatabase(more) + modeltest.Pin(pins)
}

func TestTrustChoosesReplicas(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		pins     string
		replicas int
		want     string
	}{
		{`pg = ["n1", "n2"]`, 1, "n1 n2"},
		{`pg = ["n1", "n2"]`, 2, "n1 n2"},
		{`pg = ["n1"]`, 1, "n1 n2"},
		{`db = ["n1"]`, 2, "n1 n2"},
		{`pg = ["n1", "n4"]`, 1, "n1 n4"},
		{`pg = ["n1", "n4"], db = ["n1"]`, 2, "n1 n2"},
		{`pg = ["n4"]`, 3, "n1 n2 n4"},
		{``, 3, "n1 n2 n3 n4"},
	} {
		c := newPGCluster(t, 4)
		c.demote("n3", "n4")
		c.Run(pgPinned(x.pins, fmt.Sprint("replicas = ", x.replicas)))
		c.Decide()
		got := strings.Fields(strings.Replace(c.Replicas(), ":", "", 1))
		if slices.Sort(got); strings.Join(got, " ") != x.want {
			t.Errorf("%s with %d replicas is on %s, want %s", x.pins, x.replicas, got, x.want)
		}
	}
}

func TestTrustOutlastsThePinnedNodes(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	c.demote("n3")
	c.Drain("n2", true)
	c.Drain("n1", true)
	c.Decide()
	if c.Decide(); snapshots.Hosts(c.S, "id-n3", modeltest.Server) {
		t.Errorf("the worker gets the data: %s; %s", c.Replicas(), c.Where())
	}
}

func TestTrustChoosesCopies(t *testing.T) {
	t.Parallel()
	down := func(c pgCluster) { c.Down("n2") }
	drained := func(c pgCluster) { c.Drain("n2", true) }
	alone := func(c pgCluster) { c.demote("n2") }
	const byName = "constraint {\n attribute = \"name\"\n operator = \"!=\"\n value = \"n3\"\n}"
	for name, x := range map[string]struct {
		pins, more string
		event      func(pgCluster)
		want       string // the nodes that get any of many snapshots
	}{
		"a manager is down":             {`pg = ["n1", "n2"]`, "", down, "n1"},
		"a pinned manager is drained":   {`db = ["n1", "n2"]`, "", drained, "n1"},
		"nothing keeps workers out":     {``, "", down, "n1 n3"},
		"a constraint does":             {``, byName, down, "n1"},
		"the pin names a worker":        {`pg = ["n1", "n3"]`, "", alone, "n1 n3"},
		"too few managers":              {`pg = ["n1"]`, "", alone, "n1"},
		"a manager that is to run none": {`pg = ["n1"]`, "", drained, "n1"},
	} {
		c := newPGCluster(t, 3)
		c.demote("n3")
		c.Run(pgPinned(x.pins, x.more))
		x.event(c)
		for _, service := range []string{"pg", "db"} {
			c.S.Policies = c.S.Policies.Set("default/"+service, state.StatePolicy{Managed: true, Copies: 2})
			got := map[string]bool{}
			for i := range 12 {
				snap := state.Snapshot{System: "default", Service: service, Container: c.Instance(service).Container, ID: fmt.Sprint(i), Holders: []string{"id-n1"}}
				for _, id := range plan.TrustIn(config.ParseKnown, c.S).WantedHolders(snap) {
					got[c.S.NodeName(id)] = true
				}
			}
			if got := strings.Join(state.SortedKeys(got), " "); got != x.want {
				t.Errorf("%s: copies of %s on %s, want %s", name, service, got, x.want)
			}
		}
	}
}

// Release a471ed3 chose such replicas.
func TestMisplacedReplicaStaysUntilReplaced(t *testing.T) {
	t.Parallel()
	for _, more := range []string{"", "strict = true"} {
		c := newPGCluster(t, 3)
		c.replicated(more)
		c.demote("n2")
		c.Down("n3")
		c.has("n1: n2")
		c.says(c.Plan(pgPinned(`pg = ["n1"]`, "replicas = 1\n"+more)).Warnings, "a replica on the worker n2")
		c.Up("n3")
		c.has("n1: n2 n3")
		c.has("n1: n2 n3")
		c.Sync("n3")
		c.has("n1: n3")
	}
}

func TestMisplacedReplicaStillTakesOver(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.replicated("")
	c.demote("n2")
	c.Fenced("n1")
	c.Promote("n2")
	c.adapts("n2")
}

func TestTrustIsExplained(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.demote("n2", "n3")
	c.says(c.Plan(pgOn("n1", "replicas = 1")).Warnings, "nodes for only 0", "n2: the node is a worker, and the service is not pinned to it")
	c.refuses(pgOn("n1", "replicas = 1\n strict = true"), "the service is not pinned to it")
}

func TestReadableBy(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 6)
	c.replicated("")
	c.demote("n2", "n4", "n5")
	snap := state.Snapshot{System: "default", Service: "db", Container: c.Instance("db").Container, Generation: 1, Holders: []string{"id-n4"}}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	for node, want := range map[string]string{"n2": "default/db default/pg", "n4": "default/db", "n5": "", "n6": "default/db default/pg"} {
		if got := strings.Join(plan.TrustIn(config.ParseKnown, c.S).ReadableBy("id-"+node).Data, " "); got != want {
			t.Errorf("%s could read %q, want %q", node, got, want)
		}
	}
}
