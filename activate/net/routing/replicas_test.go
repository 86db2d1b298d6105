package routing_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWritesAndReadsThroughAFailover(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 2")
	var table routing.Table
	check := func(when, want string) {
		t.Helper()
		table = routing.Build(c.S, routing.Local{Node: "id-n3"}, table)
		writes, reads := table.Routes[0], table.Routes[1]
		if got := fmt.Sprint(way(table, "db", 5432), writes.Fenced, ", ", way(table, "db", 5433), reads.Fenced); got != want {
			t.Errorf("%s: writes and reads go to %s, want %s", when, got, want)
		}
	}
	c.Must(state.ReportReplica{Component: modeltest.Server, Node: "id-n2", Port: 7002}, state.ReportReplica{Component: modeltest.Server, Node: "id-n3", Port: 7003})
	check("without sync", "n1[], n1[]")
	if got := fmt.Sprint(table.Closed); got != "[{10.0.0.3 7003 [default] []}]" {
		t.Errorf("closed ports: %s", got)
	}
	c.Sync("n2")
	c.Sync("n3")
	check("in sync", "n1[], n3 n2 n1?[]")
	own, _ := c.S.Replication.At(modeltest.Server).Replica("id-n3")
	c.Must(state.MarkReplica{Component: modeltest.Server, Node: own.Node, Replica: own.Node, Base: own.Revision, Status: state.Async})
	check("n3 has left sync", "n1[], n2 n1?[id-n3]")
	c.Fenced("n1")
	check("the primary is down", "n1?[], n2 n1?[id-n3]")
	c.Promote("n2")
	check("promoted", "held[id-n1], held[id-n1 id-n3]")
	c.Decide()
	c.Settle()
	check("active", "n2[id-n1], n2[id-n1 id-n3]")
}

func TestSwitchoverHoldsClientsAndKeepsTheStream(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	c.Sync("n2")
	old := c.Instance("pg")
	c.Deploy(modeltest.ServerOn("n2", "replicas = 1"))
	var table routing.Table
	var ways, saving []string
	for range 16 {
		for _, r := range c.S.SystemInstances("default") {
			table = routing.Build(c.S, routing.Local{Node: "id-n2"}, table)
			ways = append(ways, way(table, "db", 5432))
			if c.S.Instances.At(old.Key).Phase == state.Saving {
				stream := table.Routes[slices.IndexFunc(table.Routes, func(r routing.Route) bool { return r.Service == "pg" && r.Node == old.Node })]
				saving = append(saving, fmt.Sprint(way(table, "db", 5432), " ", way(table, "10.0.0.1", old.Spec.Ports["main"]), " ", table.Refuses(stream)))
			}
			c.Advance(r)
		}
		c.Decide()
	}
	if got := fmt.Sprint(slices.Compact(ways), slices.Compact(saving)); got != "[n1 held direct] [held n1? false]" {
		t.Errorf("the way of clients; theirs, the stream's and its refusal during the shutdown: %s", got)
	}
}

func TestEveryNodeKnowsWhoSyncsAMirror(t *testing.T) {
	c, primary, replica := modeltest.NewMirrored(t, "")
	system, _, _ := state.SplitCustodyKey(modeltest.Mirror)
	tableOf := func(node string) routing.Table { return routing.Build(c.S, routing.Local{Node: node}, routing.Table{}) }
	for id, n := range c.S.Nodes.All() {
		if got := tableOf(id); got.Mirrors[system] != "id-"+primary || got.HasMirror != (n.Name == primary || n.Name == replica) {
			t.Errorf("%s: mirrors %v, has one: %v", n.Name, got.Mirrors, got.HasMirror)
		}
	}
	c.Fenced(primary)
	promote, _, _ := reconcile.Promotion(c.S, modeltest.Mirror, "id-"+replica)
	c.Must(promote)
	if got := tableOf(thisNode).Mirrors; got[system] != "id-"+replica {
		t.Errorf("with the promotion: %v", got)
	}

	c, _, _ = modeltest.NewMirrored(t, "")
	c.Run(modeltest.Mirrored(""))
	if got := tableOf(thisNode).Mirrors; got != nil {
		t.Errorf("without the line: %v", got)
	}
}

func TestAHostedDatabaseIsReachedOnlyWhereItIsActive(t *testing.T) {
	t.Parallel()
	const model = "expose = \"cluster\"\n" + modeltest.HostedDatabase
	c := running(t, model+modeltest.Pin(`db = ["n2"]`))
	c.Deploy(model + modeltest.Pin(`db = ["n3"]`))
	var ways []string
	var table routing.Table
	for range 20 {
		for _, r := range c.S.SystemInstances("default") {
			table = routing.Build(c.S, routing.Local{Node: thisNode}, table)
			ways = append(ways, way(table, "db", 5432), way(table, "db", 3000))
			c.Advance(r)
		}
	}
	if ways = slices.Compact(ways); !slices.Equal(ways, []string{"n2", "held", "n3"}) || way(table, "10.0.0.3", 3000) != "n3" {
		t.Errorf("db: %q; its server: %s", ways, way(table, "10.0.0.3", 3000))
	}
	for _, route := range table.Routes {
		if route.Systems.Admit("other") {
			t.Errorf("%+v is public", route.Target)
		}
	}
}
