package types

// Names of the service outputs that hold the individual parts of the connection URL (LoginURL).
const (
	LoginUser     = "user"
	LoginPassword = "password"
	LoginPort     = "port"
	LoginDatabase = "database"
)

// Port returns the TCP port of the database server, for a service type for which HasLogin is true.
func (t Type) Port(settings map[string]string) string { return t.login.port.In(settings) }
