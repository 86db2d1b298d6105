package activate

import "context"

// StandIn is a module whose states lie on a server of the machine. In a drill a scratch server stands in for that one.
type StandIn interface {
	ServerVersioner
	// Blueprint describes the instance's server for ServeInstead. If that does not answer, it describes the defaults of
	// version, which is a Payload.Server, and exact is false.
	Blueprint(ctx context.Context, in Instance, version string) (blueprint []byte, exact bool, err error)
	// ServeInstead runs an empty server in dir until use returns. It answers at the socket and the port of the real one,
	// so the caller must be cut off from the machine. See ErrUntried.
	ServeInstead(ctx context.Context, in Instance, blueprint []byte, dir string, use func(context.Context) error) error
}
