package modeltest

import (
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// HostedDatabase is a model with a database, db, inside a server service.
const HostedDatabase = `service "db" { type = "postgresql-database" }
service "server" {
  type = "process"
  port "main" { assign = "shared" }
  run { command = ["run", self.port.main] }
  provides_container "postgresql-database" {
    settings = { postgresqlPort = self.port.main }
  }
}
`

// Redirect has nodes announce that they redirect connections and close ports.
func (c *Cluster) Redirect(names ...string) {
	c.t.Helper()
	for _, name := range names {
		n, _ := c.S.NodeByName(name)
		attributes := maps.Clone(n.Attributes)
		attributes[state.AttrNetwork] = "yes"
		c.Must(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: n.StateMax})
	}
}
