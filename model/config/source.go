package config

import (
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Limits on what Parse accepts. Beyond them it returns a diagnostic, never half a model.
const (
	MaxSourceBytes = 4 << 20 // all files together
	MaxServices    = 20_000
)

// Model is a parsed and validated Source. Expressions stay unevaluated: self, dep and node are known only after
// placement, so Compose evaluates them.
type Model struct {
	System       string               // default name of the system; "" = none
	Services     []*Service           // in name order
	Ingresses    []Ingress            // in name order
	Nodes        []*NodeDecl          // in name order
	Inventory    map[string]*NodeDecl // by node name: from inventories; Nodes overrides it
	IDs          map[string]IDRanges  // by resource: "ports", "uids"; absent means the defaults
	Distribution Distribution
	Previews     Previews
	Edition      Edition
	Language     state.SourceLanguage

	// Expose is the default of the ports: ExposeCluster, ExposePublic, or "" if the model does not say.
	Expose string
	// NetworkAttribute is the first expose, allow or aliases in the model; zero if there is none.
	NetworkAttribute Named
	// UsesNodeName says that a service's settings or files contain the name of its node.
	UsesNodeName bool

	redactor *strings.Replacer // nil without sensitive variables
}

// Redact takes the values of the model's sensitive variables out of a text.
func (m *Model) Redact(text string) string {
	if m.redactor == nil {
		return text
	}
	return m.redactor.Replace(text)
}

// Service finds a service by name; nil if the model has none of that name.
func (m *Model) Service(name string) *Service {
	if i, ok := slices.BinarySearchFunc(m.Services, name, func(s *Service, name string) int { return strings.Compare(s.Name, name) }); ok {
		return m.Services[i]
	}
	return nil
}

// Service is a unit of independent deployment.
type Service struct {
	Name     string
	Type     string              // its module
	Requires []types.Requirement // programs that its nodes must have
	// Packages are where its files come from: one for all nodes, or one for each system.
	Packages []Package

	// HostPath is the fixed place of a volume. HostPaths names the managed volumes with such a place that the service mounts, in name order.
	HostPath  string
	HostPaths []string

	// Anonymise is the command that removes personal data from the copies of the system. Neither it nor InPreviews is part of any instance.
	Anonymise  []string
	InPreviews InPreviews

	// Description and Group are for people, and no part of any instance.
	Description, Group string

	// Uses are the packages that its expressions name: services of type package, in name order.
	Uses []string

	DependsOn      map[string]string // alias -> service: order and address
	ConnectsTo     map[string]string // alias -> service: address only
	ActivatesAfter []string          // order only, in name order
	RestartWith    []string          // services of DependsOn whose restart also restarts this one, in name order
	StartIfUnready []string          // services of DependsOn that need not become ready, in name order

	// Before are services that wait for a job; they have it in ActivatesAfter.
	Before []string

	Instances int  // default 1; 0 when All
	All       bool // one on every node that fits
	PerNode   int  // instances on each of its nodes, or PerCore; 0 if the model does not say
	// HasInstances says that the model sets Instances or All.
	HasInstances bool

	// IDs are the resources beside ports of which it has a number, in name order.
	IDs []string

	Build  *Build
	Ports  []*Port // in name order
	Run    *Run
	Health *Health
	Update Update
	State  *state.StatePolicy
	// Network has its closed ports and its aliases; nil: there are none.
	Network *state.Network
	// OnDemand makes the service run only while it is used; nil: it always runs.
	OnDemand *OnDemand
	// Exclusive allows one instance at most, even while machines cannot reach each other. nil means: if the service's
	// state is managed.
	Exclusive *bool
	Settings  map[string]hcl.Expression // module settings
	// Container names the service in which it runs, such as a database server: dep.container. "" = none of the model's.
	Container string
	// Carried says that Container is a server of type postgresql, with which its data move.
	Carried bool
	// Mirrored is that of its instances: see state.InstanceSpec.
	Mirrored bool
	// Version is the major version of such a server; 0 if the model does not say.
	Version int

	Constraints []*Constraint    // on its nodes: its own, then those of the distribution
	Distinct    []string         // attributes: its instances are on nodes with different values
	Apart       []AntiAffinity   // from other services
	Needs       map[string]int64 // of its node, by attribute, in thousandths

	Range hcl.Range // of its header, for diagnostics

	readsAll map[string]bool             // the answers of UsesAll; nil unless Parse made the service
	reads    map[attributeReference]bool // those of Reads, likewise
}

// Build produces a package's files from its source directory.
type Build struct {
	Command []string // "${out}" and "${src}" stand for directories of the sandbox
	Env     map[string]string
	Timeout time.Duration // default 10 min
	Network bool          // the build reaches what its node reaches
	Uses    []string      // packages that it names, in name order
	Range   hcl.Range
}

// Port is a number that a service listens on.
type Port struct {
	Name     string
	Assign   state.PortAssign
	Number   int    // only for PortFixed
	Bound    bool   // the program binds the reserved number itself
	Handed   bool   // the program inherits a listening socket
	Protocol string // of a socket that is handed over: ProtocolUDP or ProtocolUnix; else TCP
	Accept   string // as state.Launch has it
	To       int    // the fixed port that the program always binds; 0: it uses self.port
	Expose   string // its own or the model's; "": public, because neither says
	Metrics  string // the path at which it serves metrics to Prometheus; "": none. It is in no instance's spec.
	Range    hcl.Range
}

// Protocols of a port.
const (
	ProtocolUDP  = "udp"
	ProtocolUnix = "unix"
)

// Run says what a service of type process executes.
type Run struct {
	Command   hcl.Expression // list of strings; it begins with the model's own entry point, if there is one
	Env       hcl.Expression // map of strings; nil means none
	Files     hcl.Expression // map of strings: texts by name, below self.files; nil means none
	Secrets   []Named        // that it gets as files beside those in its expressions
	Dir       hcl.Expression // nil means the module's default
	User      string         // "" means a uid of the service's own where the agent is root
	Grace     time.Duration  // TERM to KILL, default 10 s
	StartWait time.Duration  // start deadline, default 30 s
	Launch    state.Launch
	Range     hcl.Range

	// EntrypointWords is how many words of Command are the model's own entry point. It is nil unless entrypoint is a list.
	EntrypointWords *int

	// SecretVersions has the earlier versions of secrets that the service keeps, by name.
	SecretVersions map[string]uint64

	SharedPaths []string // directories that are the same on all nodes
	CreatePaths []string // the paths of mounts that a first deployment creates if they are missing
	PathOwners  string   // OwnersOfNode, OwnersOfService, or "" if the plan chooses
}

// Named is a name with its place.
type Named struct {
	Name  string
	Range hcl.Range
}

// Update says how an instance is replaced. A nil field has a default that depends on the service.
type Update struct {
	Order  string // StartFirst, StopFirst, or "": StartFirst if that is safe
	AtOnce int    // instances that may be replaced at one time; default 1
	Steady *time.Duration
	Drain  *time.Duration
	// NoCompare is as in state.Update.
	NoCompare bool
	// Lock, Unlock and LockFor are as in state.Update.
	Lock, Unlock []string
	LockFor      time.Duration
}

// OnDemand says when a service sleeps.
type OnDemand struct {
	Idle      time.Duration // without a connection; default 5 min
	MinUptime time.Duration // that it stays awake
	MaxAge    time.Duration // of a process, and MaxMemory its size in bytes; 0 = none
	MaxMemory int64
	Schedule  string        // a timetable, as schedule.Parse reads it
	Every     time.Duration // from one run to the next
	TimeZone  string        // of both, as schedule.Zone reads it; "" = UTC
	Stored    bool          // its state is a snapshot while it sleeps
	Queue     bool          // a run that is due during another one follows it
	Range     hcl.Range
}

// Orders of an update.
const (
	StartFirst = "start-first"
	StopFirst  = "stop-first"
)

// Health says how to check whether an instance serves. Exactly one of HTTP, TCP and Command is set.
type Health struct {
	HTTP     string // path
	TCP      bool
	Command  hcl.Expression // list of strings
	Port     string         // name of the port that is asked
	Interval time.Duration  // default 5 s once active
	Timeout  time.Duration  // of one try, default 2 s
	Request  *HealthRequest // nil: the default. A pointer keeps Health comparable
	// These three are as in state.HealthSpec.
	Retries      int
	StartPeriod  time.Duration
	RestartAfter time.Duration
	Range        hcl.Range
}

// HealthRequest is what an HTTP check sends besides its path.
type HealthRequest struct {
	Host    string
	Headers map[string]string
}

// NodeDecl adds to the attributes that a member announces.
type NodeDecl struct {
	Name       string
	Properties map[string]string
	Containers map[string]map[string]string // by container name: its settings
	Range      hcl.Range
}

// IDRanges are the ranges of one resource.
type IDRanges struct {
	Private, Shared ids.Range
	Nodes           map[string]ids.Range // private range of a single node
	Assigned        map[string]int       // for services that have no number yet: by SERVICE[.PORT][@NODE]
	Last            int                  // allocation of shared numbers starts after this one, if State has no counter; 0 = none
	LastOn          map[string]int       // the same for private ones, by the node's name
	Range           hcl.Range
}

// DefaultIDs are used for a resource that the model does not name.
func DefaultIDs(resource string) IDRanges {
	switch resource {
	case "ports":
		return IDRanges{Private: ids.Range{{Min: 8000, Max: 8999}}, Shared: ids.Range{{Min: 3000, Max: 3999}}}
	case "uids": // clear of the ranges of Debian (1000-59999), systemd (61184-65519) and container tools (100000-)
		return IDRanges{Shared: ids.Range{{Min: 70000, Max: 79999}}}
	}
	return IDRanges{}
}

// Distribution says where services go.
type Distribution struct {
	Strategy string              // of package placement; "spread" is the default
	Pin      map[string][]string // service -> the nodes allowed, by name
	Resource string              // that bidders look at
	Sticky   string              // one of the Sticky constants
	Minimize string              // the objective of "optimal"; "" means load
	MoveCost int                 // for "optimal": cost of moving a stateless service, in units of the objective; 0: infinite
	Cost     string              // attribute of nodes that has their cost; default "cost"
	Moves    int                 // how many states may move at once in the cluster; 0: MovesAtOnce
	Range    hcl.Range
	PinRange map[string]hcl.Range

	HasStrategy bool // the model names one
}

// AntiAffinity names services that must not be near a service.
type AntiAffinity struct {
	Services  []string
	Attribute string // nodes with one value of it are near each other; "" means that only the node itself is
	Range     hcl.Range
}
