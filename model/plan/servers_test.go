package plan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// onServers runs a database on n1 with PostgreSQL 17, and gives n2 and n3 these versions. n2 holds a snapshot.
func onServers(t *testing.T, n2, n3 string) (c *modeltest.Cluster, model string) {
	t.Helper()
	c = modeltest.NewCluster(t, 3)
	c.Upgrade()
	model = "service \"db\" {\n type = \"postgresql-database\"\n settings = { postgresqlPort = 5433 }\n state {\n copies = 2\n take_over = \"1s\"\n }\n}\n"
	versions := map[string]string{"n1": "17.2", "n2": n2, "n3": n3}
	for name := range versions {
		model += fmt.Sprintf("node %q {\n container \"postgresql-database\" {\n settings = { postgresqlRuntimeDir = \"/run/%[1]s\" }\n }\n}\n", name)
	}
	c.Run(model + modeltest.Pin(`db = ["n1"]`))
	c.Run(model)
	for name, version := range versions {
		n, server := c.S.Nodes.At("id-"+name), "postgresql-database at /run/"+name+":5433"
		if servers := plan.ServersOn(c.S, n.ID); len(servers) != 1 || servers[server].Type == "" {
			t.Fatalf("%s would ask %v", name, servers)
		}
		text := inventory.FormatServerVersions(map[string]string{server: "postgresql " + version, types.PostgreSQL: "postgresql 9.6"})
		c.Must(state.UpdateNode{ID: n.ID, Host: n.Host, StateMax: n.StateMax, Attributes: map[string]string{state.AttrServerVersions: text}})
	}
	snap := state.Snapshot{System: "default", Service: "db", Container: types.PostgreSQL, Generation: 1, ID: "copy", Node: "id-n1", Server: "postgresql 17.2"}
	c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: snap}, state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: snap.Key(), ID: snap.ID}}})
	return c, model
}

func TestMoveToAnOlderServerIsRefused(t *testing.T) {
	t.Parallel()
	c, model := onServers(t, "15.8", "unknown")
	c.Unchanged(model)
	for node, refused := range map[string]bool{"n1": false, "n2": true, "n3": false} {
		m := c.MustCompose(model + modeltest.Pin(`db = ["`+node+`"]`))
		if e := inventory.CheckLoads(c.S, m.Instances, nil); (e != nil) != refused {
			t.Errorf("on %s: %v", node, e)
		}
	}
	for server, refused := range map[string]bool{"postgresql 15.1": false, "postgresql 16.0": true, "": false} {
		snap := state.Snapshot{System: "default", Service: "db", Container: types.PostgreSQL, ID: "of " + server, Node: "id-n1", Server: server}
		c.Must(state.TakeSnapshot{Epoch: 1, Snapshot: snap})
		m := c.MustCompose(model + modeltest.Pin(`db = ["n2"]`))
		if e := inventory.CheckLoads(c.S, m.Instances, []state.Return{timelines.ReturnTo(c.S, snap)}); (e != nil) != refused {
			t.Errorf("a snapshot of %q on n2: %v", server, e)
		}
	}
}

func TestRepairsAvoidOlderServers(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ n2, n3, want string }{{"15.8", "18.0", "db@n3"}, {"17.0", "16.4", "db@n2"}, {"15.8", "16.4", "db@n1"}} {
		c, _ := onServers(t, x.n2, x.n3)
		c.Fenced("n1")
		var mem reconcile.Memory
		for i := range 5 {
			var cmds []state.Command
			cmds, mem, _ = reconcile.Decide(c.S, c.View(time.Minute), mem, modeltest.Epoch.Add(time.Duration(i)*time.Second))
			c.Must(cmds...)
		}
		if c.Where() != x.want {
			t.Errorf("%+v: after a death %s", x, c.Where())
		}
		c, _ = onServers(t, x.n2, x.n3)
		c.Drain("n1", true)
		if c.Decide(); c.Where() != x.want && x.want != "db@n1" || state.CanStop(c.S, c.InstanceOn("n1")) == "" {
			t.Errorf("%+v: after a drain %s", x, c.Where())
		}
	}
}
