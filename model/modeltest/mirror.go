package modeltest

import "github.com/isonomia-mesh/isonomia/model/state"

// Mirror is the component of the disk in Mirrored.
const Mirror = "default/" + state.MirrorService + "/" + state.MirrorContainer

// Mirrored returns a model with a program web, which has a state of its own and uses the database db. policy is the state block of db.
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

// NewMirrored returns three nodes that run Mirrored with its replica in sync, and the names of the pair.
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
