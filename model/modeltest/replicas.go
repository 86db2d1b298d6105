package modeltest

import (
	"maps"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Server is the component of the server in CarriedDatabase.
const Server = "default/pg/postgresql"

// CarriedDatabase returns a model with a server pg that has more attributes, its database db, and a client web.
func CarriedDatabase(more string) string {
	return "service \"pg\" {\n type = \"postgresql\"\n" + more + `
}
service "db" { type = "postgresql-database" }
service "web" {
  type       = "process"
  depends_on = ["db"]
  run {
    command = ["run"]
    env     = { URL = dep.db.url, READ = dep.db.read_url }
  }
}
`
}

// Announce sets an attribute of nodes.
func (c *Cluster) Announce(attribute, value string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		n, _ := c.S.NodeByName(name)
		attributes := maps.Clone(n.Attributes)
		attributes[attribute] = value
		c.Must(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: n.StateMax})
	}
}

// Replicas names the primary of Server and its replicas, as "n1: n2 n3".
func (c *Cluster) Replicas() string {
	all := c.S.Replication.At(Server)
	names := []string{c.S.NodeName(all.Primary) + ":"}
	for _, id := range all.Nodes() {
		names = append(names, c.S.NodeName(id))
	}
	return strings.Join(names, " ")
}

// Sync lets the replica of Server on a node catch up.
func (c *Cluster) Sync(name string) {
	c.t.Helper()
	c.SyncOf(Server, name)
}

// SyncOf is Sync for any component.
func (c *Cluster) SyncOf(component, name string) {
	c.t.Helper()
	for _, status := range []state.ReplicaStatus{state.CatchingUp, state.Sync} {
		all := c.S.Replication.At(component)
		replica, _ := all.Replica("id-" + name)
		c.Must(state.MarkReplica{Component: component, Node: all.Primary, Replica: replica.Node, Base: replica.Revision, Status: status})
	}
}

// Promote gives Server to its replica on a node. The primary's node must be fenced.
func (c *Cluster) Promote(name string) {
	c.t.Helper()
	replica, _ := c.S.Replication.At(Server).Replica("id-" + name)
	c.Must(state.Promote{Component: Server, Node: replica.Node, Base: replica.Revision, Forced: true})
}

// FailPrimary reports that the primary of Server cannot commit. ahead names a replica that has more WAL; "" = none.
func (c *Cluster) FailPrimary(ahead string) {
	c.t.Helper()
	held := c.S.Custody.At(Server)
	n, _ := c.S.NodeByName(ahead)
	c.Must(state.ReportPrimary{Component: Server, Node: held.Node, Epoch: held.Epoch, Failure: "it fails", Ahead: n.ID})
}
