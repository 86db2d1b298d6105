package modeltest

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// ServerOn returns the CarriedDatabase model with the server pinned to the given node.
func ServerOn(node, more string) string {
	return CarriedDatabase(more) + Pin(`web = ["n3"], pg = ["`+node+`"]`)
}

// NewReplicated returns a three-node cluster with the PostgreSQL server on n1. Its replicas are assigned, starting with n2, but are not in sync yet.
func NewReplicated(t Tester, more string) *Cluster {
	c := NewCluster(t, 3)
	c.Upgrade()
	c.Redirect("n1", "n2", "n3")
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2", "n3")
	c.Run(ServerOn("n1", more))
	c.Decide()
	return c
}

// Mirror is the State.Custody key of the mirrored disk in the model that Mirrored returns.
const Mirror = "default/" + state.MirrorService + "/" + state.MirrorContainer

// Mirrored returns a model with a process web, which has its own data and uses the SQLite database db. policy is the body of db's state block.
func Mirrored(policy string) string {
	return "service \"db\" {\n type = \"sqlite-database\"\n state {\n" + policy + `
  }
}
service "web" {
  type       = "process"
  depends_on = ["db"]
  state {}
  run {
    command = ["run"]
    env     = { DB = dep.db.path }
  }
}
`
}

// NewMirrored returns a three-node cluster that runs the Mirrored model with its replica in sync, and the names of the mirror's two nodes.
func NewMirrored(t Tester, policy string) (c *Cluster, primary, replica string) {
	c = NewCluster(t, 3)
	c.Upgrade()
	c.Run(Mirrored("mirror = true\n" + policy))
	c.Decide()
	all := c.S.Replication.At(Mirror)
	replica = c.S.NodeName(all.Replicas[0].Node)
	c.SyncOf(Mirror, replica)
	return c, c.S.NodeName(all.Primary), replica
}
