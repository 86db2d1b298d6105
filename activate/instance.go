package activate

import (
	"cmp"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Instance is one service on one node in one container, resolved: nothing in it is left to look up or to decide.
type Instance struct {
	ID        string // the instance's; opaque, stable over restarts and attempts
	Service   string
	Node      string
	Container string
	Type      string // its module's
	Spec      Spec
	// Managed says that its state is kept when it stops, moves with it, and is deleted as garbage only. Types whose
	// instances always have state do not ask.
	Managed bool
	// Cluster and System say whose state it is, on a server that others use too. "": a release that did not say so remembered it.
	Cluster, System string
	// Credential is the password of a service that needs one and was given none.
	Credential string `json:"-"`
	// Logins are the passwords of the services that use it as a database, by their names. With nil they are not known, and stay as
	// they are.
	Logins map[string][]byte `json:"-"`
	// Known says that the cluster knows of its state here. If that is missing it was lost, and nothing may begin anew in its place.
	Known bool
	// Exclusive says that it may run only while its node has a lease.
	Exclusive bool
	// Stays says that the state stays where it is when the instance stops. Then other processes that have files of it open may keep
	// them.
	Stays bool
	// Settings are those of its container, and of the service over them: how to reach a server, where to put files.
	// Each module names what it reads and its defaults; it ignores the rest.
	Settings map[string]string

	// Secrets are the values of those that it is given, by name. They are in Settings and in its Spec already.
	Secrets map[string][]byte `json:"-"`
	// SecretsDir has them as files, in memory; absolute. "" without Secrets.
	SecretsDir string
	written    map[string]string // Settings before that

	Package  string            // the materialised package, a read-only directory; absolute
	Uses     map[string]string // those of other services that it is told the place of, by their names
	StateDir string            // what the instance may keep; absolute
	RunDir   string            // what it needs while it runs (sockets, temporary files); absolute, made anew at every start
	LogDir   string            // its output; absolute

	// Attempt counts the starts of this instance, 1 first. A start with an attempt that is known already is not a new one.
	Attempt int
	// Epoch is the index of the claim under which it starts, for resources that can check it.
	Epoch uint64
	// Replaces are the ids of instances that hold what this one will need (its ports) until they are stopped.
	Replaces []string
}

// LogName returns the name of the instance's log in LogDir: that of its service, and of its container where that is not
// its type's own. It stays the same over attempts and generations.
func (in Instance) LogName() string {
	name := in.Service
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

// Spec is how to run it. Modules use the part that means something for their type.
type Spec struct {
	// Command is the program and its arguments. A program with a slash is a path in the package, or absolute; one
	// without is looked up in PATH.
	Command []string
	Args    []string          // added to the command, be it that of an image
	Env     map[string]string // added to the defaults, and stronger
	// Files are texts that the program finds below FilesDir, by path.
	Files map[string]string
	Dir   string // working directory; relative: in the package; empty: the package itself

	// User is the name of the user to run as. If it is empty, a root agent takes UID, GID and Groups, which must then
	// be set. Any other agent then runs the command as itself.
	User   string
	UID    int
	GID    int
	Groups []int // supplementary, in both cases

	Host    string            // the address to bind; empty: all
	Ports   map[string]int    // TCP ports, by name: the program binds them itself, unless it is Floating
	Sockets map[string]string // paths of the addresses of those Ports that are Unix sockets
	// Floating has each start listen on numbers of its own, which stand behind the Ports. In Command, Env, Files and Health the placeholders of
	// state.PortPlaceholder are filled with them.
	Floating bool
	Reserved func(port int) bool `json:"-"` // numbers that no start may get; nil: none

	Launch state.Launch // what the kernel is told, as the model has it
	// Needs is what it may take of its node, by attribute, in thousandths.
	Needs map[string]int64
	// MayBeRoot says that its node lets services run as root.
	MayBeRoot bool
	// LinkDirs are the directories in which its node lets a link to its files be; nil: all.
	LinkDirs []string

	Health        *Health       // nil: see the module
	Grace         time.Duration // from TERM to KILL; 0: types.Grace
	StartDeadline time.Duration // until it is ready; 0: types.StartDeadline
	Steady        time.Duration // how long it must run to be ready, if it gives no other sign; less than a second: a second
	// Watchdog is how long it may be silent once it has begun to say that it lives; 0: for ever.
	Watchdog time.Duration
}

// Health is how to ask an instance whether it is well. Exactly one of HTTP, TCP, Command and Notify is set.
type Health struct {
	HTTP    string   // a path; 2xx and 3xx are well
	TCP     bool     // a connection is accepted
	Command []string // exits with 0; run as the instance is, in its environment
	Notify  bool     // it has sent READY=1 to $NOTIFY_SOCKET, and nothing else counts

	Port    string        // the name of the port for HTTP and TCP; empty: the only one
	Timeout time.Duration // of one probe; 0: types.HealthTimeout
}

// StopGrace is Grace or its default.
func (s Spec) StopGrace() time.Duration { return cmp.Or(s.Grace, types.Grace) }

// ReadyWithin is StartDeadline or its default.
func (s Spec) ReadyWithin() time.Duration { return cmp.Or(s.StartDeadline, types.StartDeadline) }
