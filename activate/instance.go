package activate

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Instance is one service on one node in one container, resolved: nothing in it is left to look up or to decide.
type Instance struct {
	ID        string // opaque; stable over restarts and attempts
	Service   string
	Node      string
	Container string
	Type      string // the name of its module
	Index     int    `json:"-"` // among the instances of its service on the node
	Spec      Spec
	// Managed says that the state is kept when the instance stops, moves with the service, and is deleted only as
	// garbage. Types whose instances always have state ignore it.
	Managed bool
	// Cluster and System name the owner of the state on a shared server. They are empty in marks that an older release wrote.
	Cluster, System string
	// Credential is the password of a service that needs one and was given none.
	Credential string `json:"-"`
	// Logins are the passwords of the services that use this database, by service name. If it is nil, existing logins stay unchanged.
	Logins map[string][]byte `json:"-"`
	// Known says that the cluster has a record of the state on this node. A missing state is then lost, and must not be created again.
	Known bool
	// ManagedServer says that its database server is a service with managed state, whose files may come from another cluster.
	ManagedServer bool `json:"-"`
	// Carried says that its server is of type postgresql: the data arrive and leave with that server's.
	Carried bool `json:",omitempty"`
	// CarrierSockets is the directory of that server's private socket.
	CarrierSockets string `json:",omitempty"`
	// KeepsOpen says that a carried database stops only because its server does, so Stop need not close it.
	KeepsOpen bool `json:"-"`
	// Commits says for which replicas such a server waits.
	Commits state.CommitRule `json:"-"`
	// Holds tells of the mirror on which the instance works.
	Holds Holds `json:"-"`
	// ConfinedSQL says that the package's SQL files have rights on their own database only, not the administrator's.
	ConfinedSQL bool `json:"-"`
	// Exclusive says that the instance may run only while its node has a lease.
	Exclusive bool
	// Stays says that the state does not move when the instance stops. Other processes may then keep its files open.
	Stays bool
	// Settings are the container's settings, overridden by the service's: how to reach a server, where to put files.
	// Each module documents the settings that it reads, and ignores the rest.
	Settings map[string]string

	// Secrets are the values of the instance's secrets, by name. They are already filled into Settings and Spec.
	Secrets map[string][]byte `json:"-"`
	// SecretsDir is the absolute path of a directory in memory that has the Secrets as files.
	SecretsDir string
	written    map[string]string // Settings before the secrets were filled in

	Package  string            // the materialised package, a read-only directory; absolute
	Uses     map[string]string // the package directories of the services that it uses, by service name
	StateDir string            // persistent files; absolute
	// HostPath is where a volume has its files instead of in StateDir. It is empty in verifications and drills, which must not touch that path.
	HostPath string `json:",omitempty"`
	// HadFiles says that the newest snapshot of that path has files.
	HadFiles bool `json:"-"`
	// HostPathMounts describes the mounts of Spec.Launch.Mounts that lie in such a volume.
	HostPathMounts []state.Bind `json:"-"`
	// Temporary says that StateDir is deleted when the instance ends, and so must not receive the service's data.
	Temporary bool
	RunDir    string // sockets and temporary files; absolute, recreated at every start
	LogDir    string // its output; absolute
	// LayerDir keeps a container's writable layer from one start to the next; "": the start gets a fresh layer in RunDir.
	LayerDir string `json:"-"`

	// Schema says how the migrations of a database's package are read.
	Schema state.Schema `json:"-"`

	// Attempt counts the starts of this instance, from 1. Starting a known attempt again starts nothing new.
	Attempt int
	// Epoch is the log index of the claim for this start. External resources can use it as a fencing token.
	Epoch uint64
	// Replaces are the ids of the instances that hold this instance's ports until they are stopped.
	Replaces []string
}

// LogName returns the name of the instance's log in LogDir: SERVICE, or SERVICE@CONTAINER if the container is not the
// type's default. The name stays the same over attempts and generations. The replicas of a Compose service have a log each.
func (in Instance) LogName() string {
	name := in.Service
	if in.Spec.OfCompose && !in.Exclusive { // the keeper finds the lease of an exclusive service by the name of its log
		name = ReplicaLogName(name, in.Index)
	}
	if in.Container != "" && in.Container != in.Type {
		name += "@" + in.Container
	}
	name = strings.Map(func(r rune) rune {
		if r == '/' || r < ' ' {
			return '_'
		}
		return r
	}, name)
	return cmp.Or(strings.TrimLeft(name, "."), "_")
}

// ReplicaLogName returns SERVICE for the first replica on a node, and SERVICE+INDEX for the others.
func ReplicaLogName(service string, index int) string {
	if index == 0 {
		return service
	}
	return service + "+" + strconv.Itoa(index)
}

// SplitReplicaLogName reverses ReplicaLogName.
func SplitReplicaLogName(name string) (service string, index int) {
	service, number, _ := strings.Cut(name, "+")
	if index, err := strconv.Atoi(number); err == nil {
		return service, index
	}
	return name, 0
}

// Spec says how to run an instance. Each module uses the fields that apply to its type.
type Spec struct {
	// Command is the program and its arguments. A program with a slash is a path in the package, or absolute; one
	// without is looked up in PATH.
	Command []string
	Args    []string          // appended to the command, also to an image's
	Env     map[string]string // added to the defaults, which it overrides
	// Files are texts that the program finds below FilesDir, by path.
	Files map[string]string
	Dir   string // working directory; relative: in the package; empty: the package itself

	// User is the name of the user to run as. If it is empty, a root agent uses UID, GID and Groups, which must then be
	// set. An agent that is not root then runs the command as its own user.
	User   string
	UID    int
	GID    int
	Groups []int // supplementary, in both cases

	Host      string            // the address to bind; empty: all
	Ports     map[string]int    // TCP ports, by name: the program binds them itself, unless it is Floating
	Sockets   map[string]string // for the Ports that are Unix sockets: the path of the address
	Closed    []int             // the declared numbers of the Ports that only the cluster may reach
	Published bool              // an ingress leads to it
	OfCompose bool              // it is a service of a Compose project
	// ServicesOnly keeps the machine's own programs from its closed ports.
	ServicesOnly bool
	// Addresses are those of a container.
	Addresses state.ContainerAddresses `json:",omitzero"`
	// Floating makes each start listen on its own instance ports; Ports are then the addresses in front of them. The
	// instance ports replace state.PortPlaceholder in Command, Env, Files and Health.
	Floating bool
	Reserved func(port int) bool `json:"-"` // reports whether a number is forbidden as an instance port; may be nil

	Launch state.Launch // process attributes from the model, such as the umask
	// Needs are the resources that the instance may use, by attribute, in thousandths.
	Needs map[string]int64
	// MayBeRoot says that the node lets services run as root.
	MayBeRoot bool
	// AllowedDevices are the devices that the node lets containers use. A privileged container gets all of them.
	AllowedDevices []string
	// LinkDirs are the directories in which the node allows links to the instance's files; nil: everywhere.
	LinkDirs []string

	Health        *Health       // nil: see the module
	Grace         time.Duration // from TERM to KILL; 0: types.Grace
	StartDeadline time.Duration // the time that it has to become ready; 0: types.StartDeadline
	Steady        time.Duration // without another sign of readiness, it is ready after running this long; at least 1 s
	LeastAge      time.Duration // it is not ready before it has run this long, whatever the signs of readiness
	// Watchdog is the longest time between two WATCHDOG=1 messages, once the program has sent one; 0: no limit.
	Watchdog time.Duration
	// StateAt is a path at which the program of an image also sees StateDir. It then gets no volumes.
	StateAt string `json:",omitempty"`
}

// Health is an instance's health check. Exactly one of HTTP, TCP, Command and Notify is set.
type Health struct {
	HTTP    string   // a path; the status must be 2xx or 3xx
	TCP     bool     // a connection is accepted
	Command []string // must exit with 0; runs with the instance's user and environment
	Notify  bool     // it has sent READY=1 to $NOTIFY_SOCKET, and nothing else counts

	Port    string        // the name of the port for HTTP and TCP; empty: the only one
	Timeout time.Duration // of one probe; 0: types.HealthTimeout

	Interval time.Duration // between two probes once it is ready; a start is probed more often
	OfImage  bool          // it is the image's HEALTHCHECK

	// Host and Headers go with the request for HTTP. Without them it may also pass as the Visit, if there is one.
	Host    string
	Headers map[string]string
	Visit   *state.Visit
}

// StopGrace returns Grace or its default.
func (s Spec) StopGrace() time.Duration { return cmp.Or(s.Grace, types.Grace) }

// ReadyWithin returns StartDeadline or its default.
func (s Spec) ReadyWithin() time.Duration { return cmp.Or(s.StartDeadline, types.StartDeadline) }
