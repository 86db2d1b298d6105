package types

// Names of the outputs that are the parts of LoginURL.
const (
	LoginUser     = "user"
	LoginPassword = "password"
	LoginPort     = "port"
	LoginDatabase = "database"
)

// Port returns the TCP port of the server, for a type that HasLogin.
func (t Type) Port(settings map[string]string) string { return t.login.port.In(settings) }
