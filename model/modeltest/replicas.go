package modeltest

import (
	"maps"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Server is the State.Custody key of the PostgreSQL server in the model that CarriedDatabase returns.
const Server = "default/pg/postgresql"

// CarriedDatabase returns a model with a PostgreSQL server pg, its database db, and a client web. more is extra HCL for the server's block.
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

// Announce sets a node attribute on each of the named nodes.
func (c *Cluster) Announce(attribute, value string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		n, _ := c.S.NodeByName(name)
		attributes := maps.Clone(n.Attributes)
		attributes[attribute] = value
		c.Must(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: n.StateMax})
	}
}

// Replicas returns the node names of the test server's primary and replicas, formatted as "n1: n2 n3".
func (c *Cluster) Replicas() string {
	all := c.S.Replication.At(Server)
	names := []string{c.S.NodeName(all.Primary) + ":"}
	for _, id := range all.Nodes() {
		names = append(names, c.S.NodeName(id))
	}
	return strings.Join(names, " ")
}

// Sync marks the test server's replica on the named node as in sync.
func (c *Cluster) Sync(name string) {
	c.t.Helper()
	c.SyncOf(Server, name)
}

// SyncOf marks the given component's replica on the named node as in sync.
func (c *Cluster) SyncOf(component, name string) {
	c.t.Helper()
	for _, status := range []state.ReplicaStatus{state.CatchingUp, state.Sync} {
		all := c.S.Replication.At(component)
		replica, _ := all.Replica("id-" + name)
		c.Must(state.MarkReplica{Component: component, Node: all.Primary, Replica: replica.Node, Base: replica.Revision, Status: status})
	}
}

// Promote makes the replica on the named node the test server's primary. The old primary's node must be fenced.
func (c *Cluster) Promote(name string) {
	c.t.Helper()
	replica, _ := c.S.Replication.At(Server).Replica("id-" + name)
	c.Must(state.Promote{Component: Server, Node: replica.Node, Base: replica.Revision, Forced: true})
}

// FailPrimary reports that the test server's primary cannot commit. ahead names the node of a replica that has more WAL, or is empty.
func (c *Cluster) FailPrimary(ahead string) {
	c.t.Helper()
	held := c.S.Custody.At(Server)
	n, _ := c.S.NodeByName(ahead)
	c.Must(state.ReportPrimary{Component: Server, Node: held.Node, Epoch: held.Epoch, Failure: "it fails", Ahead: n.ID})
}
