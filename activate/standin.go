package activate

import "context"

// StandIn is a module whose states lie on a server of the machine. In a drill a scratch server stands in for that one.
type StandIn interface {
	ServerVersioner
	// ServeScratch runs the empty server of TestLoad in dir until use returns. version is a Payload.Server. use gets the
	// settings that lead there, and returns only the error of a load. See ErrUntried.
	ServeScratch(ctx context.Context, in Instance, version, dir string, use func(ctx context.Context, settings map[string]string) error) error
}
