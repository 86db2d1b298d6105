package activate

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file has the optional interfaces of a Module, other than Stateful. The agent finds them by type assertion, so a changed signature would
// silently disable one. Each module therefore asserts at compile time those that it implements.

// Adopter is a module whose services can take over existing data.
type Adopter interface {
	// Adopts describes the existing data that the instance is about to take over, or returns "" if there is none.
	Adopts(ctx context.Context, in Instance) (string, error)
}

// Archiver is a module whose running servers are snapshotted as a base backup plus all write-ahead log (WAL) since. See types.Type.Archives.
type Archiver interface {
	// Spool returns the WAL spool of the server whose data is in stateDir.
	Spool(stateDir string) engine.Spool
	// ChainSource returns a handle for taking base backups and WAL from the instance's running primary. It changes nothing.
	ChainSource(ctx context.Context, in Instance) (engine.ChainSource, error)
}

// Armer is a module whose instances the keeper (process supervisor) can start on demand, without the agent.
type Armer interface {
	// Arm makes the keeper (process supervisor) start the instance as soon as a client connects.
	Arm(ctx context.Context, in Instance) error
}

// CarriedLister is a module whose data can be stored in a database server (a Carrier), and so reach a node that has no record of that data.
type CarriedLister interface {
	// CarriedBy lists the instances whose data is stored in the running carrier. Each has the fields that Delete needs, except StateDir.
	CarriedBy(ctx context.Context, carrier Instance, sockets string) ([]Instance, error)
}

// Carrier is a module whose servers store the data of other services, as a database server does. See types.Type.Carries.
type Carrier interface {
	// Sockets returns the socket directory (Instance.CarrierSockets) of the server whose data is in stateDir. It is a child of stateDir.
	Sockets(stateDir string) string
	// ServePayload restores a snapshot of the server into dir, and calls use while a server without a network runs on that data.
	ServePayload(ctx context.Context, in Instance, p Payload, dir string, use func(ctx context.Context, sockets string) error) error
}

// CollationReader is a module whose database servers have indexes that depend on the machine's text sort order (collation).
type CollationReader interface {
	// Collations asks the running primary in stateDir which collations (sort orders) it uses.
	Collations(ctx context.Context, stateDir string) (types.CollationUse, error)
}

// DataLocator is a module whose service data is stored in a database server's directory.
type DataLocator interface {
	// DataDir returns the server's data directory, so that the caller can check its free space.
	DataDir(ctx context.Context, in Instance) (string, error)
}

// FileState is a module whose service data is plain files, which can be checked for presence and copied even if they are damaged.
type FileState interface {
	// Missing names the expected files that do not exist, or returns "" if nothing is missing.
	Missing(in Instance) (string, error)
	// Raw dumps the files of a stopped service without validating them.
	Raw(in Instance) (Payload, error)
}

// HealthChecker is a module that can ask a running instance whether it is well.
type HealthChecker interface {
	// Check runs the instance's health check once.
	Check(ctx context.Context, in Instance) error
}

// Visitable is a module whose instances can be probed with a request like those that the ingress sends.
type Visitable interface {
	// Visit probes a running instance by connecting to it. If request is true, it also sends v's HTTP request, and returns the status code.
	Visit(ctx context.Context, in Instance, v state.Visit, request bool) (status int, err error)
}

// ErrNotRunning is returned when an operation needs the instance's process, and the process is not running.
var ErrNotRunning = errors.New("the instance is not running")

// UnreachableError reports that Visit could not connect to the instance.
type UnreachableError struct{ Err error }

func (e UnreachableError) Error() string { return e.Err.Error() }
func (e UnreachableError) Unwrap() error { return e.Err }

// Launcher is a module whose process starts wait in a queue for the keeper (process supervisor).
type Launcher interface {
	// Launching reports whether a process is being started, or is queued to be started.
	Launching() bool
}

// Lister is a module that keeps its own record of started instances, including those that the cluster's State no longer has.
type Lister interface {
	// Activated returns the instances that were started and not stopped, with the fields that Stop needs.
	Activated() ([]Instance, error)
}

// Locker is a module that can tell its services to lock and unlock around an upgrade.
type Locker interface {
	Lock(ctx context.Context, in Instance) error
	Unlock(ctx context.Context, in Instance) error
}

// LoginSetter is a module whose instances have a database account for each service that uses them.
type LoginSetter interface {
	// SetLogins updates the database accounts of a running instance to match in.Logins.
	SetLogins(ctx context.Context, in Instance) error
}

// OutputReader is a module that knows what its instances have printed.
type OutputReader interface {
	// Output returns the last lines that the instance has printed.
	Output(ctx context.Context, in Instance) ([]string, error)
}

// Reloader is a module whose instances can change settings while they run.
type Reloader interface {
	// Reload applies in.Settings to the running instance. After an error, only some of the settings may be applied.
	Reload(ctx context.Context, in Instance) error
}

// Replicator is a module whose servers can have replicas. Its instances are the primaries. See types.Type.Replicates.
type Replicator interface {
	// Member returns the replication handle of the server whose data is in stateDir.
	Member(stateDir string) engine.Member
	// Server returns the server configuration of an instance, as if the instance ran on this node. It changes nothing.
	Server(ctx context.Context, in Instance) (engine.Server, error)
	// Standbys returns the identifiers (custody keys) of the data for which a replica, clone or rewind runs on this node.
	Standbys(ctx context.Context) ([]string, error)
	// StopStandby stops any standby, clone or rewind that runs on the instance's data.
	StopStandby(ctx context.Context, in Instance) error
}

// Salvager is a module that keeps data which is too damaged to dump on its server, when a restore replaces that data.
type Salvager interface {
	// Distrust makes the next Load rebuild the stopped service's data, even if it seems to equal the payload. If damaged is set, that Load keeps the
	// current data until DropDamaged or Delete. A Dump or a Start undoes both effects. Distrust waits for the server.
	Distrust(ctx context.Context, in Instance, damaged bool) error
	// Damaged describes the damaged copies of the data for the user. It includes the current data if Distrust has marked it.
	Damaged(ctx context.Context, in Instance) ([]string, error)
	// DropDamaged deletes the damaged copies that a restore has replaced.
	DropDamaged(ctx context.Context, in Instance) error
}

// ServerVersioner is a module whose data belongs to a database server that exists in several versions.
type ServerVersioner interface {
	// ServerVersion returns the product and version of the server that the settings name, as in Payload.Server.
	ServerVersion(ctx context.Context, settings map[string]string) (string, error)
	// ServerFile returns a file that is recreated when the server's version changes, such as its socket, or "" if there is none.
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

// TestLoader is a module whose data is stored in a database server, so that verifying a snapshot needs a temporary server.
type TestLoader interface {
	// TestLoad starts a server like that of the instance in the empty directory dir, loads the payload into it, compares the
	// facts, and ends the server. It changes nothing outside dir and p.Dir. See ErrUntried.
	TestLoad(ctx context.Context, in Instance, p Payload, dir string) error
}

// Tidier is a module that keeps the old data on the database server after a restore has replaced it, in case that data is needed again.
type Tidier interface {
	Lister
	// Replaced describes the data that a restore has replaced, or returns "" if there is none.
	Replaced(ctx context.Context, in Instance) (string, error)
	// Tidy deletes the data that a restore has replaced.
	Tidy(ctx context.Context, in Instance) error
}

// VolumeServer is a module whose database servers can replace a container and its volume. Its Load also accepts the files of that volume.
type VolumeServer interface {
	// CheckVolume returns an error if the server could not use the volume files in dir, which may be in use.
	CheckVolume(ctx context.Context, in Instance, dir string) error
	// FillVolume copies a stopped server's data into an empty directory, in the form that the server's image expects without replicas.
	FillVolume(stateDir, dir string) error
}
