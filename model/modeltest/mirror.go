package modeltest

import "github.com/isonomia-mesh/isonomia/model/state"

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
