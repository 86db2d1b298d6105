package modeltest

import "github.com/isonomia-mesh/isonomia/model/state"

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

// Redirect makes the named test nodes report that they can redirect connections to virtual addresses, and firewall cluster-only ports.
func (c *Cluster) Redirect(names ...string) {
	c.t.Helper()
	c.Announce(state.AttrNetwork, "yes", names...)
}
