package activate

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The optional abilities of a Module, beside Stateful. The agent finds them by type assertion, so a changed signature
// would switch one off in silence. Each module therefore asserts those that it has.

// Adopter is a module whose services can take over existing data.
type Adopter interface {
	// Adopts names what an instance is about to take over; "": nothing.
	Adopts(ctx context.Context, in Instance) (string, error)
}

// Archiver is a module whose running servers are saved as chains: a base backup and all WAL since. See types.Type.Archives.
type Archiver interface {
	// Spool returns that of the server in a state directory.
	Spool(stateDir string) engine.Spool
	// ChainSource returns the running primary of an instance. It changes nothing.
	ChainSource(ctx context.Context, in Instance) (engine.ChainSource, error)
}

// Armer is a module whose instances can start without the agent.
type Armer interface {
	// Arm has the keeper start the instance as soon as a client connects.
	Arm(ctx context.Context, in Instance) error
}

// CarriedLister is a module whose states can lie in a Carrier, and so reach a node that has no mark of them.
type CarriedLister interface {
	// CarriedBy returns the states in a running carrier. Each has what Delete needs, except its StateDir.
	CarriedBy(ctx context.Context, carrier Instance, sockets string) ([]Instance, error)
}

// Carrier is a module whose servers contain the states of other services. See types.Type.Carries.
type Carrier interface {
	// Sockets returns Instance.CarrierSockets for the server in a state directory. It is a child of that directory.
	Sockets(stateDir string) string
	// ServePayload recovers a payload in the directory dir, and calls use while a server without a network runs on it.
	ServePayload(ctx context.Context, in Instance, p Payload, dir string, use func(ctx context.Context, sockets string) error) error
}

// CollationReader is a module whose servers have indexes that depend on how their machine sorts texts.
type CollationReader interface {
	// Collations asks the running primary in a state directory.
	Collations(ctx context.Context, stateDir string) (types.CollationUse, error)
}

// DataLocator is a module whose states lie in a server's directory.
type DataLocator interface {
	// DataDir returns that directory, so that its free space can be checked.
	DataDir(ctx context.Context, in Instance) (string, error)
}

// FileState is a module whose states are plain files, which can be checked for and copied whatever they contain.
type FileState interface {
	// Missing names what should be there and is not; "" if all is.
	Missing(in Instance) (string, error)
	// Raw dumps a stopped state without validating it.
	Raw(in Instance) (Payload, error)
}

// HealthChecker is a module that can ask a running instance whether it is well.
type HealthChecker interface {
	// Check probes once.
	Check(ctx context.Context, in Instance) error
}

// Visitable is a module whose instances can be asked as the ingress would ask them.
type Visitable interface {
	// Visit connects to a running instance. With request it also sends the visit's request, and returns the status.
	Visit(ctx context.Context, in Instance, v state.Visit, request bool) (status int, err error)
}

// ErrNotRunning says that there is no process to visit.
var ErrNotRunning = errors.New("the instance is not running")

// UnreachableError says that a visit got no connection.
type UnreachableError struct{ Err error }

func (e UnreachableError) Error() string { return e.Err.Error() }
func (e UnreachableError) Unwrap() error { return e.Err }

// Launcher is a module whose starts queue for the keeper.
type Launcher interface {
	// Launching reports whether a start is being launched, or waits for that.
	Launching() bool
}

// Lister is a module that remembers its instances, also those that State has forgotten.
type Lister interface {
	// Activated returns the instances that were started and not stopped, with enough to stop them.
	Activated() ([]Instance, error)
}

// Locker is a module that locks its components itself during an upgrade.
type Locker interface {
	Lock(ctx context.Context, in Instance) error
	Unlock(ctx context.Context, in Instance) error
}

// LoginSetter is a module whose instances have logins.
type LoginSetter interface {
	// SetLogins makes the logins of a running instance those of in.Logins.
	SetLogins(ctx context.Context, in Instance) error
}

// OutputReader is a module that knows what its instances have printed.
type OutputReader interface {
	// Output returns the last lines.
	Output(ctx context.Context, in Instance) ([]string, error)
}

// Reloader is a module whose instances can change settings while they run.
type Reloader interface {
	// Reload returns once the running instance has in.Settings. After an error it may have some of them.
	Reload(ctx context.Context, in Instance) error
}

// Replicator is a module whose servers can have replicas. Its instances are the primaries. See types.Type.Replicates.
type Replicator interface {
	// Member returns the server in a state directory.
	Member(stateDir string) engine.Member
	// Server returns that of an instance, which is described as if it were on this node. It changes nothing.
	Server(ctx context.Context, in Instance) (engine.Server, error)
	// Standbys returns the custody keys of the standbys, clones and rewinds that run here.
	Standbys(ctx context.Context) ([]string, error)
	// StopStandby ends those on an instance's state.
	StopStandby(ctx context.Context, in Instance) error
}

// Salvager is a module that keeps a state which cannot be dumped on its server, when a restore replaces it.
type Salvager interface {
	// Distrust has the next Load build the stopped state anew, even if it seems to equal the payload. If damaged is
	// set, that Load keeps the present state until DropDamaged or Delete. A Dump or a Start undoes both. Distrust
	// waits for the server.
	Distrust(ctx context.Context, in Instance, damaged bool) error
	// Damaged names the damaged states, for people. The present one is among them if Distrust has marked it.
	Damaged(ctx context.Context, in Instance) ([]string, error)
	// DropDamaged deletes those that were replaced.
	DropDamaged(ctx context.Context, in Instance) error
}

// ServerVersioner is a module whose data belong to a server that comes in several versions.
type ServerVersioner interface {
	// ServerVersion returns the product and version of the server that the settings name, as in Payload.Server.
	ServerVersion(ctx context.Context, settings map[string]string) (string, error)
	// ServerFile returns a file that is made anew when that version changes, such as the server's socket; "" if there is none.
	ServerFile(settings map[string]string) string
}

// SettingsFiller is a module that stores settings, with placeholders for their secrets.
type SettingsFiller interface {
	// FillSettings gives the module the function that replaces the placeholders.
	FillSettings(fill func(system string, settings map[string]string) map[string]string)
}

// ShellProvider is a module with an interactive client for its instances, such as psql.
type ShellProvider interface {
	Shell(in Instance) (runner.Command, error)
}

// TestLoader is a module whose states lie on a server, so that verifying a snapshot takes a scratch server.
type TestLoader interface {
	// TestLoad starts a server like that of the instance in the empty directory dir, loads the payload into it, compares the
	// facts, and ends the server. It changes nothing outside dir and p.Dir. See ErrUntried.
	TestLoad(ctx context.Context, in Instance, p Payload, dir string) error
}

// Tidier is a module that keeps the data that a restore replaced on a server, in case they are needed again.
type Tidier interface {
	Lister
	// Replaced names those data; "": there are none.
	Replaced(ctx context.Context, in Instance) (string, error)
	// Tidy deletes them.
	Tidy(ctx context.Context, in Instance) error
}

// VolumeServer is a module whose servers can stand in for the volume of their image. Its Load also takes the files of that volume.
type VolumeServer interface {
	// CheckVolume returns an error if the server could not take the files in dir, which may be in use.
	CheckVolume(ctx context.Context, in Instance, dir string) error
	// FillVolume copies the data of a stopped server into an empty directory, as its image expects them without replicas.
	FillVolume(stateDir, dir string) error
}
