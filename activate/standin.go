package activate

import "context"

// StandIn is a module whose data is stored in a database server of the machine. In a restore drill, a temporary server replaces that server.
type StandIn interface {
	ServerVersioner
	// ServeScratch runs an empty temporary server in dir until use returns. version is a Payload.Server. use gets the settings for connecting to the
	// server, and must return only errors of loading data. See ErrUntried.
	ServeScratch(ctx context.Context, in Instance, version, dir string, use func(ctx context.Context, settings map[string]string) error) error
}
