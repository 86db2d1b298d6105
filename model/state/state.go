package state

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// State is everything the nodes agree on, as one immutable value. Only raftfsm makes a new one, by applying commands.
// Times in it were stamped by proposers and are for people. No decision compares them with a clock, except that a token's expiry
// is compared with the stamped time of its use.
type State struct {
	Version int
	Index   uint64 // log index of the last command in it
	Cluster Cluster

	Nodes     Table[Node]         // by node id
	Removed   Table[Removed]      // by node id; for ever
	Tokens    Table[Token]        // by token id
	People    Table[Person]       // by the id of their key
	APITokens Table[APIToken]     // by id, since Version 8
	Systems   Table[System]       // by name
	Intents   Table[Intent]       // by SystemKey(system, number)
	Gens      Table[Generation]   // by SystemKey(system, number)
	Instances Table[Instance]     // by InstanceKey: newest generation, and older instances until they are gone
	Specs     Table[InstanceSpec] // by InstanceKey: every instance of a generation that is kept, for rollback

	Reservations Table[Reservation] // by Reservation.Key
	Counters     Table[int]         // last number given out, by resource and scope
	Builds       Table[BuildRecord] // by build input
	Custody      Table[Custody]     // by system/service/container
	Snapshots    Table[Snapshot]    // by Snapshot.Key
	Policies     Table[StatePolicy] // by system/service: of services that have or had managed state
	Leases       Table[Lease]       // by LeaseKey: of exclusive services, since Version 6
	Secrets      Table[Secret]      // by SecretKey(system, name)
	Keys         Table[StateKeys]   // by system/service/container: the keys that encrypt its snapshots
	Drills       Table[Drills]      // by system/service/container, since Version 7
	Remotes      Table[Remote]      // by name, since Version 7
	Offsite      Table[OffsiteCopy] // by OffsiteKey
	Pending      Table[Pending]     // by proposal id: begun, not committed
	Proposals    Table[Proposal]    // by proposal id: the last MaxProposals results

	Receivers Table[Receiver] // by name
	Silences  Table[Silence]  // by id
	Alerts    Table[Alert]    // by id; empty without receivers

	Certificates Table[Certificate] // by host, since Version 9
	Replication  Table[Replication] // by the key of a server's custody, since Version 10
	Entrances    Table[Entrance]    // by node id, since Version 11
	Arrivals     Table[Arrival]     // by host, since Version 11
	Addresses    Table[Address]     // by IP address, since Version 12
	DNSRecords   Table[DNSRecords]  // by host, since Version 12
	Losses       Table[Loss]        // by Loss.Key, since Version 17
	Mounts       Table[Mount]       // by the key of a volume's custody, since Version 25
	OneOffs      Table[OneOff]      // by InstanceKey, since Version 25
	Previews     Table[Preview]     // by system, since Version 25
	DataRecords  Table[DataRecord]  // by system/service, since Version 26
	CommandEnds  Table[CommandEnd]  // by SystemKey(system, log index)/key of the one-off container, since Version 26
	Tasks        Table[Task]        // by system, since Version 26
	Requests     Table[Requests]    // by system, since Version 26
	OwnFiles     Table[OwnFiles]    // by OwnFilesKey, since Version 26
	KnownPorts   Table[KnownPort]   // by KnownPort.Key, since Version 18

	Numbers    Table[string]   // index: Reservation.portNumberIndexKey -> Reservation.Key
	ByService  Table[struct{}] // index: system/service/rowkey
	Dependents Table[struct{}] // index: see InstanceSpec.DependentKeys
	Moving     Table[struct{}] // index: keys of the instances that are Moving
	Transit    Table[struct{}] // index: keys of the custodies that are held by a snapshot
	Unsettled  Table[struct{}] // index: see Instance.UnsettledKey
	Listening  Table[struct{}] // index: see Instance.ListeningKeys

	answers *answers // see Still
}

// answers caches results that need a walk over a system.
type answers struct {
	services map[[2]string][]Instance
	goesOn   map[string]bool // by system
}

// Still returns a copy of s that caches the results of queries, for a reader that examines many instances. The copy is
// not safe for concurrent use.
func (s *State) Still() *State {
	still := *s
	still.answers = &answers{services: map[[2]string][]Instance{}, goesOn: map[string]bool{}}
	return &still
}

// Newer reports whether s is newer than the other State, by cluster epoch and then by index. The epoch comes first
// because a rebuilt cluster may continue from an older index.
func (s *State) Newer(than *State) bool {
	return s.Cluster.Epoch > than.Cluster.Epoch || s.Cluster.Epoch == than.Cluster.Epoch && s.Index > than.Index
}

// Cluster has the cluster's identity and keys.
type Cluster struct {
	ID       string    `cbor:"1,keyasint"`
	Created  time.Time `cbor:"2,keyasint"`
	CA       []byte    `cbor:"3,keyasint"` // certificate, DER
	StoreKey []byte    `cbor:"4,keyasint"` // names the objects of snapshots (keyed BLAKE3); members only
	// Sealed holds, by node id, the CA key sealed to that node (HPKE). Only raft servers have one.
	Sealed map[string][]byte `cbor:"5,keyasint"`
	Epoch  uint64            `cbor:"6,keyasint"`
	// LeafLife is how long the certificates of nodes live; 0 = the default.
	LeafLife time.Duration `cbor:"7,keyasint,omitempty"`
	Gossip   GossipKey     `cbor:"8,keyasint,omitzero"`  // zero: the initial key, which State does not describe
	Exposed  Exposure      `cbor:"9,keyasint,omitempty"` // "" = members alone know the keys
	// Rootless says that the first agent did not run as root. Other agents without root may then be managers, too.
	Rootless bool `cbor:"10,keyasint,omitempty"`
	// Former has the managers' encryption keys from the time of earlier CAs, encrypted with the present key.
	Former   []byte   `cbor:"11,keyasint,omitempty"`
	Recovery Recovery `cbor:"12,keyasint,omitzero"`  // zero: there is no such key
	Timing   Timing   `cbor:"13,keyasint,omitempty"` // "" = TimingAuto
	// ServerSQL has the sorted custody keys of the components that are older than Version 7: see KeepsServerSQL.
	ServerSQL []string `cbor:"14,keyasint,omitempty" json:",omitempty"`

	AlertTiming AlertTiming `cbor:"15,keyasint,omitzero" json:",omitzero"`
	Issuers     Issuers     `cbor:"16,keyasint,omitzero" json:",omitzero"`
	// Generations is how many deployments of a system the history keeps; 0 = MaxIntents.
	Generations int `cbor:"17,keyasint,omitempty" json:",omitempty"`
}

// Node is a member as admitted. Facts that change by themselves (its address, whether gossip hears it) are not in
// State.
type Node struct {
	ID         string            `cbor:"1,keyasint"`
	Name       string            `cbor:"2,keyasint"`
	Key        []byte            `cbor:"3,keyasint"` // Ed25519 public key, pinned
	SealKey    []byte            `cbor:"4,keyasint"` // HPKE public key
	Attributes map[string]string `cbor:"5,keyasint"` // zone, os, arch ...
	Host       string            `cbor:"6,keyasint"` // what others use to reach services on it: no port
	Epoch      uint64            `cbor:"7,keyasint"` // raised each time it is marked down
	Down       bool              `cbor:"8,keyasint"`
	Server     bool              `cbor:"9,keyasint"` // a manager, see Role: the leader picks the raft servers among those
	Admitted   time.Time         `cbor:"10,keyasint"`
	Version    string            `cbor:"11,keyasint"`
	StateMax   int               `cbor:"12,keyasint"`           // newest state version that its binary understands
	Left       bool              `cbor:"13,keyasint"`           // it left on purpose
	Draining   bool              `cbor:"14,keyasint,omitempty"` // an operator wants nothing to run there
	// Fenced says that the node is down and its own lease has expired. Only exclusive services with a longer Lease may run there.
	Fenced bool `cbor:"15,keyasint,omitempty"`
	// Sick says why the node accepts no new instances ("disk full: ..."); "" = it is healthy. Its existing instances stay.
	Sick string `cbor:"16,keyasint,omitempty"`
	// Away is the announced length of the agent's absence, during which its services keep running; 0 = not away. BackBy is for display.
	Away   time.Duration `cbor:"17,keyasint,omitempty"`
	BackBy time.Time     `cbor:"18,keyasint,omitzero"`
	// Off says that the node is down because its machine was shut down cleanly.
	Off bool `cbor:"19,keyasint,omitempty"`
	// Taken lists ports that were meant for a service but that another program has bound on this node; at most MaxTaken.
	Taken []int `cbor:"20,keyasint,omitempty"`
	// Removed says that the node is no member any more: see removal.go.
	Removed bool `cbor:"21,keyasint,omitempty"`
	// Saved is that of its SwitchOff, while the node is Off.
	Saved map[string]string `cbor:"22,keyasint,omitempty" json:",omitempty"`
	// Systems are the only systems that a dedicated worker runs and serves; none = all. They come from its join token.
	Systems []string `cbor:"23,keyasint,omitempty" json:",omitempty"`
	// Discards are the components whose files the node has yet to delete: see DiscardData. Since Version 25.
	Discards []string `cbor:"24,keyasint,omitempty" json:",omitempty"`
	// DrainFailure says why the leader has undone the node's last drain. Since Version 26.
	DrainFailure DrainFailure `cbor:"130,keyasint,omitzero" json:",omitzero"`
}

// Accepts reports whether the node may run the services of a system, and receive the system's data, secrets and keys.
func (n Node) Accepts(system string) bool {
	return len(n.Systems) == 0 || slices.Contains(n.Systems, system)
}

// Takes reports whether instances may be placed on the node. It is also true for a sick node: see TakesNothingNew.
func (n Node) Takes() bool { return !n.Down && !n.Left && !n.Draining }

// TakesNothingNew returns why the node accepts only the services that it already has; "" if it accepts new ones.
func (n Node) TakesNothingNew() string {
	if n.Sick == "" && n.Away > 0 {
		return "its agent is away"
	}
	return n.Sick
}

// Zone returns the node's zone. Placement spreads instances over zones, and dep.ALIAS prefers an instance in the same zone.
func (n Node) Zone() string { return n.Attributes[AttrZone] }

// Removed records a removed node. Its key is barred for ever.
type Removed struct {
	Name string    `cbor:"1,keyasint"`
	At   time.Time `cbor:"2,keyasint"`
}

// Token lets a machine join, or a person log in. State knows only the hash of its secret.
type Token struct {
	ID       string    `cbor:"1,keyasint"`
	Role     string    `cbor:"2,keyasint"`
	Hash     []byte    `cbor:"3,keyasint"` // SHA-256 of the secret
	UsesLeft int       `cbor:"4,keyasint"`
	Expires  time.Time `cbor:"5,keyasint"`
	Created  time.Time `cbor:"6,keyasint"`
	By       string    `cbor:"7,keyasint"`
	// Key is the public key that verifies the holder's signature; nil = the holder sends the secret instead.
	Key []byte `cbor:"8,keyasint,omitempty"`
	// Person is the name that may log in with a token for people. Systems limits that person, or the workers that join with the token.
	Person  string   `cbor:"9,keyasint,omitempty"`
	Systems []string `cbor:"10,keyasint,omitempty"`
	// CopiesOf becomes that of the person. Since Version 25.
	CopiesOf []string `cbor:"11,keyasint,omitempty" json:",omitempty"`
}

// System is a deployed model, with the numbers of its newest generation and intents.
type System struct {
	Name       string `cbor:"1,keyasint"`
	Generation uint64 `cbor:"2,keyasint"` // newest
	Intent     uint64 `cbor:"3,keyasint"` // newest
	Settled    uint64 `cbor:"4,keyasint"` // newest settled intent, 0 = none
	// Moves is how many states may move at once, from the newest generation's model; 0 = MovesAtOnce.
	Moves int `cbor:"5,keyasint,omitempty"`
	// Published is nil for a system without an ingress. Since Version 9.
	Published *Published `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// GuardsServers says that it got its first image with replicas under Version 18 or later: see State.ServicesOnly.
	GuardsServers bool `cbor:"76,keyasint,omitempty" json:",omitempty"`
}

// Outcome of an intent or a generation.
type Outcome string

// Outcomes, as history shows them.
const (
	Running    Outcome = "running"
	Settled    Outcome = "settled"
	RolledBack Outcome = "rolled_back"
	Superseded Outcome = "superseded"
	Aborted    Outcome = "aborted"
	Stuck      Outcome = "stuck"
)

// Final reports whether the intent has ended: the leader no longer works on it.
func (o Outcome) Final() bool { return o != Running && o != Stuck }

// Kinds of intent.
const (
	KindDeploy   = "deploy"
	KindRollback = "rollback"
	KindUndeploy = "undeploy"
	KindAuto     = "auto-rollback" // proposed by the leader after a failure or an abort
	KindAdapt    = "adapt"         // only of a generation: composed anew for the nodes that are left
	KindRestart  = "restart"       // only of a generation: services start anew
	KindRun      = "run"           // only of a generation: a job runs by hand
	KindStop     = "stop"          // only of a generation: services end, and stay so until they are started
	KindStart    = "start"         // only of a generation
	KindScale    = "scale"         // only of a generation: another number of instances
)

// Intent is what an operator asked for. Several generations may belong to it.
type Intent struct {
	System   string            `cbor:"1,keyasint"`
	Number   uint64            `cbor:"2,keyasint"`
	Kind     string            `cbor:"3,keyasint"`
	Source   Source            `cbor:"4,keyasint"`
	Packages map[string]string `cbor:"5,keyasint"` // service -> tree id
	Excluded []string          `cbor:"6,keyasint"` // services taken out by undeploy
	Parent   uint64            `cbor:"7,keyasint"` // the settled intent that it replaced, or X's parent for a rollback to X
	Target   uint64            `cbor:"8,keyasint"` // rollback: the intent that it goes back to, 0 = to nothing
	By       string            `cbor:"9,keyasint"`
	Why      string            `cbor:"10,keyasint"`
	At       time.Time         `cbor:"11,keyasint"`
	Outcome  Outcome           `cbor:"12,keyasint"`
	Reason   string            `cbor:"13,keyasint"` // of the outcome
	Last     uint64            `cbor:"14,keyasint"` // its newest generation
	Abort    string            `cbor:"15,keyasint"` // the person who asked to abort it; "" = nobody
	Retries  int               `cbor:"16,keyasint"`
	Origin   string            `cbor:"17,keyasint"` // id of the node that received the packages
	Failed   Fault             `cbor:"18,keyasint"` // the failure that caused its rollback
	// Scaled overrides the source's numbers of instances, by service.
	Scaled map[string]int `cbor:"19,keyasint,omitempty"`
	// Next is the time of the next retry, while the intent is stuck.
	Next time.Time `cbor:"20,keyasint,omitzero"`
	// Schemas has the schemas of the packages with migrations, by service.
	Schemas map[string]Schema `cbor:"30,keyasint,omitempty"`
	// Evictable says that its packages may give way once it is old. Earlier releases promised to keep theirs. Since Version 14.
	Evictable bool `cbor:"31,keyasint,omitempty" json:",omitempty"`
	// KeepsRunning says that a failed instance is retried, instead of rolling the intent back to nothing. Since Version 22.
	KeepsRunning bool `cbor:"32,keyasint,omitempty" json:",omitempty"`
	// Secrets has the versions of the system's secrets with which a Compose project began to run, by name. Since Version 22.
	Secrets map[string]uint64 `cbor:"33,keyasint,omitempty" json:",omitempty"`
	// Restores says that it deploys the same files again, to restore snapshots. Since Version 25.
	Restores bool `cbor:"34,keyasint,omitempty" json:",omitempty"`
	// Switchover says that it deploys the same files again, to move a server's primary to another node. Since Version 25.
	Switchover bool `cbor:"35,keyasint,omitempty" json:",omitempty"`
	// ForOneOff says that it only adds or starts what a one-off command needs, so that nobody takes it for an update. Since Version 25.
	ForOneOff bool `cbor:"36,keyasint,omitempty" json:",omitempty"`
	// AcceptsExits says that its command reports the exits of containers itself, so they need not become healthy first. Since Version 25.
	AcceptsExits bool `cbor:"37,keyasint,omitempty" json:",omitempty"`
	// Purpose says what it was for, and Undo to which intent a rollback leads once it has succeeded; 0 = none. Since Version 26.
	Purpose Purpose `cbor:"38,keyasint,omitempty" json:",omitempty"`
	Undo    uint64  `cbor:"39,keyasint,omitempty" json:",omitempty"`
	// BeforeFailure is the intent whose data undo this deploy if it fails, and all earlier attempts at the same packages. The automatic rollback
	// of a deploy has the same value. Since Version 26.
	BeforeFailure uint64 `cbor:"40,keyasint,omitempty" json:",omitempty"`
}

// Fault describes the instance that made a deployment fail. It outlives that instance, which the rollback drops.
type Fault struct {
	Service string `cbor:"1,keyasint"`
	Node    string `cbor:"2,keyasint"` // name
	Output  string `cbor:"3,keyasint"` // its last lines
}

// Generation is a numbered manifest, stored as the difference from its base.
type Generation struct {
	System string    `cbor:"1,keyasint"`
	Number uint64    `cbor:"2,keyasint"`
	Base   uint64    `cbor:"3,keyasint"`
	Intent uint64    `cbor:"4,keyasint"`
	Kind   string    `cbor:"5,keyasint"`
	Added  []string  `cbor:"6,keyasint"` // instance keys
	Gone   []string  `cbor:"7,keyasint"` // instance keys
	Opened bool      `cbor:"8,keyasint"` // every new instance was prepared: stops and starts may begin
	By     string    `cbor:"9,keyasint"`
	Why    string    `cbor:"10,keyasint"`
	At     time.Time `cbor:"11,keyasint"`
	Digest string    `cbor:"12,keyasint"` // of the manifest
	// Ingress says how its ingresses differ from those of its base. Since Version 9.
	Ingress []IngressChange `cbor:"13,keyasint,omitempty" json:",omitempty"`
	// Outcome is Settled once it has succeeded, or Superseded if a new intent ended it as an unfinished adjustment. Otherwise it is empty, and the
	// intent's outcome applies. Since seventhRelease.
	Outcome Outcome `cbor:"14,keyasint,omitempty" json:",omitempty"`
	// Reloaded has the settings that it has replaced under the same key: see SpecAt. Since Version 13.
	Reloaded []Reload `cbor:"60,keyasint,omitempty" json:",omitempty"`
	// StopTimeout replaces the grace time of the programs that the generation stops, unless it is 0. Since Version 25.
	StopTimeout time.Duration `cbor:"80,keyasint,omitempty" json:",omitempty"`
	// Failure says why a run, a stop, a start or an adaptation has not done what was asked, although the system could settle. Since Version 25.
	Failure string `cbor:"81,keyasint,omitempty" json:",omitempty"`
	// Saved has the data that the generation endangers, by custody key. Generations from before Version 26 have no such record, and lack
	// RecordsSaved: read both with timelines.SavedBy.
	Saved        map[string]SavedData `cbor:"100,keyasint,omitempty" json:",omitempty"`
	RecordsSaved bool                 `cbor:"101,keyasint,omitempty" json:",omitempty"`
}

// InstanceSpec is the decided part of an instance. What is in its key never changes, except by a Reload.
type InstanceSpec struct {
	Key       string   `cbor:"1,keyasint" json:",omitempty"` // InstanceKey(Node, id)
	System    string   `cbor:"2,keyasint" json:",omitempty"`
	Service   string   `cbor:"3,keyasint" json:",omitempty"`
	Node      string   `cbor:"4,keyasint" json:",omitempty"` // node id
	Container string   `cbor:"5,keyasint" json:",omitempty"`
	Spec      Spec     `cbor:"6,keyasint" json:",omitempty"`
	DependsOn []string `cbor:"7,keyasint" json:",omitempty"` // instance keys and places (see Place): each must be active before this one starts
	After     []string `cbor:"8,keyasint" json:",omitempty"` // services: order only
	Exclusive bool     `cbor:"9,keyasint" json:",omitempty"` // at most one alive anywhere
	Managed   bool     `cbor:"10,keyasint" json:",omitempty"`
	// Needs has the resources that it needs on its node, by attribute, in thousandths.
	Needs map[string]int64 `cbor:"11,keyasint,omitempty" json:",omitempty"`
	// Copies says when its type can be copied consistently: see CopyMode. It is not in the key.
	Copies CopyMode `cbor:"12,keyasint,omitempty" json:",omitempty"`
	// Update says how the instance replaces its predecessor. It is not in the key.
	Update *Update `cbor:"13,keyasint,omitempty" json:",omitempty"`
	// Halted names the operator who stopped the instance; "" = it is not halted. It is not in the key.
	Halted string `cbor:"14,keyasint,omitempty" json:",omitempty"`
	// OnDemand is when it sleeps; nil: it runs always. It is not in the key.
	OnDemand *OnDemand `cbor:"15,keyasint,omitempty" json:",omitempty"`
	// Requires are the programs that its node must have, as types.Requirement writes them. They are not in the key. Since Version 3.
	Requires []string `cbor:"16,keyasint,omitempty" json:",omitempty"`
	// Job says that its program runs to its end, once. Since Version 3.
	Job bool `cbor:"17,keyasint,omitempty" json:",omitempty"`
	// Guest names the service that hosts this one, such as a database server. It is not in the key. Since Version 3.
	Guest string `cbor:"18,keyasint,omitempty" json:",omitempty"`
	// Args are extra arguments for the manual run of a job that created the instance. They are not in the key. Since Version 3.
	Args []string `cbor:"19,keyasint,omitempty" json:",omitempty"`
	// Home is the id of the node for which the instance was started as a spare. It is not in the key. Since Version 6.
	Home string `cbor:"46,keyasint,omitempty" json:",omitempty"`
	// HasPeers says that services which it connects to also connect to it. It is not in the key. Since Version 6.
	HasPeers bool `cbor:"47,keyasint,omitempty" json:",omitempty"`
	// PerNode says that the instance may have siblings on its node, and Index tells them apart, from 0. Since Version 8.
	PerNode bool `cbor:"48,keyasint,omitempty" json:",omitempty"`
	Index   int  `cbor:"49,keyasint,omitempty" json:",omitempty"`
	// Network says how others find the instance, and who may. nil: all its ports are public. It is not in the key. Since Version 9.
	Network *Network `cbor:"50,keyasint,omitempty" json:",omitempty"`
	// Follows names the dependencies whose move does not restart the instance, sorted: see follow.go. Since Version 9.
	Follows []string `cbor:"51,keyasint,omitempty" json:",omitempty"`
	// Replicates says that the instance is a server that can have replicas, and carry other states. Since Version 10.
	Replicates bool `cbor:"52,keyasint,omitempty" json:",omitempty"`
	// Carrier is the custody key of such a server, if the instance has its data there: see carrier.go. Since Version 10.
	Carrier string `cbor:"53,keyasint,omitempty" json:",omitempty"`
	// NewPaths are the paths of its node that the instance may create, because no service of its system has used them.
	// They are not in the key. Since Version 24.
	NewPaths []string `cbor:"54,keyasint,omitempty" json:",omitempty"`
	// Mirrored says that the instance is a mirror, lies on it, or works on files that do: see mirror.go. Since Version 19.
	Mirrored bool `cbor:"70,keyasint,omitempty" json:",omitempty"`
	// StartIfUnready names the dependencies that need not be active for this instance to start, sorted: see unready.go.
	// It is not in the key. Since Version 24.
	StartIfUnready []string `cbor:"65,keyasint,omitempty" json:",omitempty"`
	// Exit is set once the program has finished or was stopped: see exit.go. It is not in the key. Since Version 25.
	Exit *Exit `cbor:"80,keyasint,omitempty" json:",omitempty"`
	// MayFail says that the deployment succeeds whatever code the program exits with. It is not in the key. Since Version 25.
	MayFail bool `cbor:"81,keyasint,omitempty" json:",omitempty"`
	// KeepsLayer says that the runs of a job share one container, as under Docker. It is not in the key. Since Version 25.
	KeepsLayer bool `cbor:"82,keyasint,omitempty" json:",omitempty"`
}

// CopyMode says when a consistent copy of an instance's state can be made. It comes from the leader's table of types and travels in the instance,
// so that Apply needs no such table.
type CopyMode string

// Copy modes. An instance without managed state has none, and neither has one that an early build wrote.
const (
	CopiesRunning CopyMode = "running"
	CopiesStopped CopyMode = "stopped"
)

// CopiesLive reports whether a consistent copy of the state can be made while the instance runs.
func (r InstanceSpec) CopiesLive() bool {
	if r.Copies == "" { // written by an early build, in which only these two types had to stop for a copy
		return r.Spec.Type != "process" && r.Spec.Type != "fileset"
	}
	return r.Copies == CopiesRunning
}

// Spec is what a module needs, fully resolved.
type Spec struct {
	Type      string                `cbor:"1,keyasint" json:",omitempty"`
	Package   string                `cbor:"2,keyasint" json:",omitempty"` // tree id; "" = none
	Command   []string              `cbor:"3,keyasint" json:",omitempty"`
	Env       map[string]string     `cbor:"4,keyasint" json:",omitempty"`
	Dir       string                `cbor:"5,keyasint" json:",omitempty"`
	User      string                `cbor:"6,keyasint" json:",omitempty"`
	Host      string                `cbor:"7,keyasint" json:",omitempty"`
	Ports     map[string]int        `cbor:"8,keyasint" json:",omitempty"`
	Health    *HealthSpec           `cbor:"9,keyasint" json:",omitempty"`
	Grace     time.Duration         `cbor:"10,keyasint" json:",omitempty"`
	StartWait time.Duration         `cbor:"11,keyasint" json:",omitempty"`
	Settings  map[string]string     `cbor:"12,keyasint" json:",omitempty"`
	UID       int                   `cbor:"13,keyasint" json:",omitempty"` // its own uid, used if the agent is root and User is ""
	Scopes    map[string]PortAssign `cbor:"14,keyasint" json:",omitempty"` // of Ports
	// Timeline is the timeline of the instance's data: see Custody.
	Timeline string `cbor:"15,keyasint,omitempty" json:",omitempty"`
	Launch   Launch `cbor:"16,keyasint,omitzero" json:",omitzero"`
	// Floating says that Ports are the ports of addresses. The process itself listens on other ports, which its node
	// chooses at each start. PortPlaceholder stands for those in its command, environment and files.
	Floating bool `cbor:"17,keyasint,omitempty" json:",omitempty"`
	// Restarted is the generation that restarted the instance without a change; 0 = none. Successors in the same place inherit it.
	Restarted uint64 `cbor:"18,keyasint,omitempty" json:",omitempty"`
	// Files has the contents of files, by their path below the directory that FilesPlaceholder stands for. Since Version 3.
	Files map[string]string `cbor:"19,keyasint,omitempty" json:",omitempty"`
	// Secrets has the versions of its secrets, by name. SecretPlaceholder stands for the values. Since Version 3.
	Secrets map[string]uint64 `cbor:"20,keyasint,omitempty" json:",omitempty"`
	// Uses has the tree ids of other services' packages that it uses, by service. PackagePlaceholder stands for their
	// paths. Since Version 3.
	Uses map[string]string `cbor:"21,keyasint,omitempty" json:",omitempty"`
	// IDs are its numbers of other resources than ports and uids. Since Version 3.
	IDs []Reservation `cbor:"22,keyasint,omitempty" json:",omitempty"`
	// Sockets are the paths of those Ports whose address is a Unix socket. Since Version 3.
	Sockets map[string]string `cbor:"23,keyasint,omitempty" json:",omitempty"`
	// Schema is the result of the migrations in a database's package; nil = there are none.
	Schema *Schema `cbor:"30,keyasint,omitempty" json:",omitempty"`
	// HostPath is the directory or file of its node in which a volume has its data: see hostpaths.go. Since Version 25.
	HostPath string `cbor:"97,keyasint,omitempty" json:",omitempty"`
}

// Packages returns the ids of all trees that must be unpacked on the instance's node.
func (s Spec) Packages() []string {
	var ids []string
	if s.Package != "" {
		ids = append(ids, s.Package)
	}
	for _, service := range SortedKeys(s.Uses) {
		ids = append(ids, s.Uses[service])
	}
	return ids
}

// Schema identifies the schema of a database after the migrations of a package: see package migration.
type Schema struct {
	ID    string `cbor:"1,keyasint"` // of all migrations, in order; "" = none
	Count int    `cbor:"2,keyasint"`
	Last  string `cbor:"3,keyasint"` // name of the last one
	// First is the digest of the files that initialize a new database. It is empty in a Spec, because it does not
	// affect an existing database.
	First string `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// Reads are the IDs of earlier schemas whose programs work with this one.
	Reads []string `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Layout is the migration.Layout by which the package is read. Since Version 7.
	Layout int `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Skipped names the migrations that a plan has left out for this database. Since Version 7.
	Skipped []string `cbor:"7,keyasint,omitempty" json:",omitempty"`
}

// HealthSpec is a resolved Health.
type HealthSpec struct {
	HTTP     string        `cbor:"1,keyasint" json:",omitempty"`
	TCP      bool          `cbor:"2,keyasint" json:",omitempty"`
	Command  []string      `cbor:"3,keyasint" json:",omitempty"`
	Port     string        `cbor:"4,keyasint" json:",omitempty"`
	Interval time.Duration `cbor:"5,keyasint" json:",omitempty"`
	Timeout  time.Duration `cbor:"6,keyasint" json:",omitempty"`
	// RestartAfter is how long the check must keep failing before the instance is restarted. 0 = types.RestartAfter; negative = never.
	RestartAfter time.Duration `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Retries is how many checks must fail in a row for the instance to be unhealthy; 0 = 1. Since Version 9.
	Retries int `cbor:"8,keyasint,omitempty" json:",omitempty"`
	// StartPeriod is how long the check may fail after a start before Retries count. Since Version 9.
	StartPeriod time.Duration `cbor:"9,keyasint,omitempty" json:",omitempty"`
	// Host and Headers go with the request of an HTTP check. Since Version 11.
	Host    string            `cbor:"10,keyasint,omitempty" json:",omitempty"`
	Headers map[string]string `cbor:"11,keyasint,omitempty" json:",omitempty"`
}

// Instance is an InstanceSpec together with its current phase and progress.
type Instance struct {
	InstanceSpec
	Last     uint64    `cbor:"20,keyasint"` // newest generation that contains it, once it is obsolete; see State.InstanceGeneration
	First    uint64    `cbor:"21,keyasint"` // the one that brought it in
	Obsolete bool      `cbor:"22,keyasint"` // not in the newest generation
	Phase    Phase     `cbor:"23,keyasint"`
	Reason   string    `cbor:"24,keyasint"`
	Claim    uint64    `cbor:"25,keyasint"` // log index of the last claim
	Epoch    uint64    `cbor:"26,keyasint"` // of its node at that claim
	Attempts int       `cbor:"27,keyasint"`
	Output   string    `cbor:"28,keyasint"` // last output, when failed
	At       time.Time `cbor:"29,keyasint"` // of the last change of phase
	Retry    int       `cbor:"30,keyasint"` // how often the leader asked to try again
	// Snapshot is what a restored instance has loaded.
	Snapshot string `cbor:"31,keyasint,omitempty"`
	// SaveFailed says that the instance gave up saving its state for a move.
	SaveFailed bool `cbor:"32,keyasint,omitempty"`
	// MayRun says that its process may still exist: it had a claim when its node was marked down, and none since.
	MayRun bool `cbor:"33,keyasint,omitempty"`
	// Trial says that the instance replaces one that was serving, and has not yet been healthy for long enough.
	Trial bool `cbor:"34,keyasint,omitempty"`
	// Alone says that it cannot run beside its predecessor, because its node found something that the two would share.
	Alone bool `cbor:"35,keyasint,omitempty"`
	// Slept says that the instance has proved itself and gone to sleep since it was made.
	Slept bool `cbor:"36,keyasint,omitempty"`
	// Called says that a client waits for this sleeping instance, which in turn waits for its dependencies.
	Called bool `cbor:"37,keyasint,omitempty"`
	// Passed is the time up to which all scheduled runs have begun or were skipped.
	Passed time.Time `cbor:"38,keyasint,omitzero"`
	// Run is the manual run that created this instance of a job; zero for other instances. Since Version 3.
	Run Run `cbor:"39,keyasint,omitzero" json:",omitzero"`
	// ServedIn is the generation in which its node went down while it was serving; 0 once it is active again or has
	// ended. Since Version 6.
	ServedIn uint64 `cbor:"45,keyasint,omitempty" json:",omitempty"`
	// Reloading is nil unless its settings have changed, and its node has not confirmed them. Since Version 13.
	Reloading *Reloading `cbor:"60,keyasint,omitempty" json:",omitempty"`
	// UnreadyClaim is the claim for which its node has last reported Unready. Since Version 24.
	UnreadyClaim uint64 `cbor:"66,keyasint,omitempty" json:",omitempty"`
	// Addresses are the IP addresses that are reserved for a container: see container_addresses.go. Since Version 25.
	Addresses StoredAddresses `cbor:"95,keyasint,omitempty" json:",omitempty"`
	// HasServed says that clients could write to its mounts, through this instance or through one that it replaces. Since Version 26.
	HasServed bool `cbor:"100,keyasint,omitempty" json:",omitempty"`
	// Begun is the log index at which the start of a program that runs once was claimed: see once.go. Since Version 26.
	Begun uint64 `cbor:"102,keyasint,omitempty" json:",omitempty"`
	// SleepsOnceRestored says that a restore replaces the data of a sleeping service, which is not to start for that. Since Version 26.
	SleepsOnceRestored bool `cbor:"120,keyasint,omitempty" json:",omitempty"`
	// Move is zero unless the instance is part of an unfinished move. Since Version 26.
	Move Move `cbor:"130,keyasint,omitzero" json:",omitzero"`
}

// Phase is a stage in the life of an instance. Claims and reports set it; the leader sets only the phases marked "leader".
type Phase string

// Phases.
const (
	Planned  Phase = "planned"  // leader: decided, nothing done
	Prepared Phase = "prepared" // report: package verified on disk, ports free, module present
	Starting Phase = "starting" // claim
	Active   Phase = "active"   // report: ready and healthy
	Stopping Phase = "stopping" // claim
	Stopped  Phase = "stopped"  // report: not running, state kept
	Failed   Phase = "failed"   // report: gave up and stopped
	Lost     Phase = "lost"     // leader: its node is down

	// Phases of a state that moves. A saved instance is dropped; Custody and Snapshots keep the result.
	Saving    Phase = "saving"    // claim: stopped, then its final snapshot taken
	Saved     Phase = "saved"     // report: with the snapshot
	Restoring Phase = "restoring" // claim
	Restored  Phase = "restored"  // report: loaded and verified

	// Done follows the end of a job that succeeded.
	Done Phase = "done"

	// Proven is only reported, never stored: an active instance has passed its trial, and stays Active.
	Proven Phase = "proven"
	// Reloaded is only reported: an active instance has its new settings, or refuses them if the report has a reason.
	Reloaded Phase = "reloaded"
	// Unready is only reported: the program of a starting instance runs, and is not ready yet. The instance stays Starting.
	Unready Phase = "unready"
	// Finished is only reported: the program of an active instance has exited and does not run again. The instance stays Active.
	Finished Phase = "finished"
	// Created is only reported: the node has made the empty data of a halted container that has never run, and gets their custody. Since Version 25.
	Created Phase = "created"

	// Sleeping is the phase of a stopped on-demand instance. As a report it means that no client waits for the instance any more.
	Sleeping Phase = "sleeping"
	// Called is only reported: a client waits for a sleeping instance that cannot start yet.
	Called Phase = "called"
	// Freed is only reported: the node is about to delete the files of a sleeping instance whose state is in the store.
	Freed Phase = "freed"
)

// Alive reports whether a process or a step may be running for the instance.
func (p Phase) Alive() bool {
	return p == Starting || p == Active || p == Stopping || p == Saving || p == Restoring
}

// Gone is the opposite of Alive.
func (p Phase) Gone() bool { return !p.Alive() }

// Reservation is a number held by a service until it is undeployed.
type Reservation struct {
	System   string     `cbor:"1,keyasint"`
	Service  string     `cbor:"2,keyasint"`
	Name     string     `cbor:"3,keyasint"` // of the port; "" for uids
	Resource string     `cbor:"4,keyasint"` // ports, uids, or a range of the model
	Scope    PortAssign `cbor:"5,keyasint"`
	Node     string     `cbor:"6,keyasint"` // id, for private ones
	Number   int        `cbor:"7,keyasint"`
	// Protocol tells apart two fixed ports with one number: see protocols.go. It is empty if the port had both protocols when the
	// number was reserved, or if that was before Version 24.
	Protocol Protocol `cbor:"67,keyasint,omitempty" json:",omitempty"`
}

// Key orders reservations by system and service.
func (r Reservation) Key() string {
	return r.System + "/" + r.Service + "/" + r.Resource + "/" + r.Name + "/" + r.Node
}

// Counter returns the key of the last number that was given out in the reservation's range.
func (r Reservation) Counter() string {
	if r.Scope == PortPrivate {
		return r.Resource + "/private/" + r.Node
	}
	return r.Resource + "/shared"
}

// NumberKey names the reservation's number: numbers with scope private are taken on their node only.
func (r Reservation) NumberKey() string { return NumberKey(r.Resource, r.Number, r.Node) }

// NumberKey names a number on a node, or in the whole network where node is "".
func NumberKey(resource string, number int, node string) string {
	digits := strconv.Itoa(number)
	if pad := 6 - len(digits); pad > 0 && number >= 0 {
		digits = "000000"[:pad] + digits
	}
	return resource + "/" + digits + "/" + node // like "%s/%06d/%s", but faster: this runs for each number tried
}

// BuildRecord maps an input to the tree it produced. The first output wins.
type BuildRecord struct {
	Input  string    `cbor:"1,keyasint"`
	Output string    `cbor:"2,keyasint"`
	At     time.Time `cbor:"3,keyasint"`
	Origin string    `cbor:"4,keyasint"` // node id that built it
	// Signature is that of Origin's key. A node checks it before it uses Output. Records of releases before State version 3 have none.
	Signature []byte `cbor:"5,keyasint,omitempty"`
}

// Pending is a generation being written, part by part.
type Pending struct {
	Begin Begin  `cbor:"1,keyasint"`
	Parts []Part `cbor:"2,keyasint"`
	Index uint64 `cbor:"3,keyasint"`
}

// Proposal is the remembered result of a proposal id, which makes retries idempotent.
type Proposal struct {
	Index  uint64 `cbor:"1,keyasint"`
	Result Result `cbor:"2,keyasint"`
}

// SystemKey returns the key of a system's generation or intent. The keys sort by number.
func SystemKey(system string, n uint64) string {
	digits := strconv.FormatUint(n, 10) // every gate asks for such a key, and Sprintf takes three times as long
	return system + "/" + "00000000000000000000"[len(digits):] + digits
}

// InstanceKey joins a node's id and an instance's id, so that all instances of a node lie together.
func InstanceKey(node, id string) string { return node + "/" + id }

// NodeByName finds a node that was not removed.
func (s *State) NodeByName(name string) (Node, bool) {
	for _, n := range s.Nodes.All() {
		if n.Name == name && !n.Removed {
			return n, true
		}
	}
	return Node{}, false
}

// Generation returns a generation that is still kept.
func (s *State) Generation(system string, n uint64) (Generation, bool) {
	return s.Gens.Get(SystemKey(system, n))
}

// Intent returns an intent that is still kept.
func (s *State) Intent(system string, n uint64) (Intent, bool) {
	return s.Intents.Get(SystemKey(system, n))
}

// InstanceGeneration returns the newest generation that contains the instance.
func (s *State) InstanceGeneration(r Instance) uint64 {
	if r.Obsolete {
		return r.Last
	}
	return s.Systems.At(r.System).Generation
}

// Manifest returns the keys of the instances of a generation that is still kept, sorted.
func (s *State) Manifest(system string, generation uint64) ([]string, bool) {
	in := map[string]bool{}
	for r := range s.SystemRefs(system) {
		if !r.Obsolete {
			in[r.Key] = true
		}
	}
	for n := s.Systems.At(system).Generation; n > generation; n-- {
		g, ok := s.Generation(system, n)
		if !ok {
			return nil, false
		}
		for _, k := range g.Added {
			delete(in, k)
		}
		for _, k := range g.Gone {
			in[k] = true
		}
	}
	return slices.Sorted(maps.Keys(in)), true
}

// SystemInstances returns every instance of a system, newest generation and obsolete, in key order of (service, instance).
func (s *State) SystemInstances(system string) []Instance { return s.instancesUnder(system + "/") }

// SystemRefs is SystemInstances without copies. The caller must not change the instances.
func (s *State) SystemRefs(system string) iter.Seq[*Instance] { return s.refsUnder(system + "/") }

// instancesUnder returns those whose key in ByService has a prefix.
func (s *State) instancesUnder(prefix string) []Instance {
	refs := make([]*Instance, 0, 8) // on the stack; an Instance is too large to be copied while a slice grows
	for r := range s.refsUnder(prefix) {
		refs = append(refs, r)
	}
	instances := slices.Grow([]Instance(nil), len(refs))
	for _, r := range refs {
		instances = append(instances, *r)
	}
	return instances
}

// refsUnder is instancesUnder without copies. The caller must not change the instances.
func (s *State) refsUnder(prefix string) iter.Seq[*Instance] {
	return func(yield func(*Instance) bool) {
		for k := range s.ByService.Refs(prefix) {
			if r := s.Instances.Ref(instanceOfServiceKey(k)); r != nil && !yield(r) {
				return
			}
		}
	}
}

// UnsettledKey returns the instance's key in the Unsettled index, by system and phase. It is "" for an instance of the
// newest generation that serves, rests or is done. That is the usual case.
func (r Instance) UnsettledKey() string {
	if !r.Obsolete && (r.Serves() && r.Halted == "" && !r.AwaitsReload() || r.Rests() || r.Phase == Done) {
		return ""
	}
	return unsettledPrefix(r.System, r.Phase) + r.Key
}

func unsettledPrefix(system string, p Phase) string { return system + "/" + string(p) + "/" }

// InstancesIn returns a system's instances in phase p, in the order of SystemInstances. It omits instances without an UnsettledKey.
func (s *State) InstancesIn(system string, p Phase) []Instance {
	var instances []Instance
	prefix := unsettledPrefix(system, p)
	for k := range s.Unsettled.Prefix(prefix) {
		instances = append(instances, s.Instances.At(k[len(prefix):]))
	}
	slices.SortFunc(instances, func(a, b Instance) int {
		return strings.Compare(ServiceKey(a.InstanceSpec), ServiceKey(b.InstanceSpec))
	})
	return instances
}

// InstancesOn yields a system's instances on a node that are in phase p. It omits instances without an UnsettledKey.
func (s *State) InstancesOn(node, system string, p Phase) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		prefix := unsettledPrefix(system, p)
		for k := range s.Unsettled.Prefix(prefix + InstanceKey(node, "")) {
			if !yield(s.Instances.At(k[len(prefix):])) {
				return
			}
		}
	}
}

// HasInstanceIn reports whether one of a system's instances in phase p satisfies such. It omits instances without an UnsettledKey.
func (s *State) HasInstanceIn(system string, p Phase, such func(Instance) bool) bool {
	prefix := unsettledPrefix(system, p)
	for k := range s.Unsettled.Prefix(prefix) {
		if such(s.Instances.At(k[len(prefix):])) {
			return true
		}
	}
	return false
}

// ListeningKeys returns the instance's keys in the Listening index, by node and port number: none unless something may be running.
func (r Instance) ListeningKeys() []string {
	if !r.Phase.Alive() || len(r.Spec.Ports) == 0 {
		return nil
	}
	keys := make([]string, 0, len(r.Spec.Ports))
	for _, n := range r.Spec.Ports {
		keys = append(keys, listeningPrefix(r.Node, n)+r.Key)
	}
	return keys
}

// PortHolders yields the live instances on a node that have the given port.
func (s *State) PortHolders(node string, port int) iter.Seq[Instance] {
	prefix := listeningPrefix(node, port)
	return func(yield func(Instance) bool) {
		for k := range s.Listening.Prefix(prefix) {
			if !yield(s.Instances.At(k[len(prefix):])) {
				return
			}
		}
	}
}

func listeningPrefix(node string, port int) string { return node + "/" + strconv.Itoa(port) + "/" }

// ServiceInstances returns every instance of one service.
func (s *State) ServiceInstances(system, service string) []Instance {
	if s.answers != nil {
		if known, ok := s.answers.services[[2]string{system, service}]; ok {
			return known
		}
	}
	instances := s.instancesUnder(system + "/" + service + "/")
	if s.answers != nil {
		s.answers.services[[2]string{system, service}] = instances
	}
	return instances
}

// NumberHolders returns the reservations that hold a number on a node: that node's own, and a cluster-wide one. If node
// is "", it returns the reservations of that number on all nodes.
func (s *State) NumberHolders(resource string, number int, node string) []Reservation {
	var out []Reservation
	for _, key := range s.Numbers.Prefix(NumberKey(resource, number, "")) {
		if r, ok := s.Reservations.Get(key); ok && (node == "" || r.Node == "" || r.Node == node) {
			out = append(out, r)
		}
	}
	return out
}

// ServiceKey returns an instance's key in the ByService index.
func ServiceKey(r InstanceSpec) string { return r.System + "/" + r.Service + "/" + r.Key }

func instanceOfServiceKey(k string) string {
	slashes := 0
	for i := range len(k) {
		if k[i] == '/' {
			if slashes++; slashes == 2 {
				return k[i+1:]
			}
		}
	}
	return ""
}

// UsersOf returns the sorted keys of the instances that depend on r or on r's place.
func (s *State) UsersOf(r InstanceSpec) (keys []string) {
	for _, on := range []string{r.Key, r.Place()} {
		for k := range s.Dependents.Prefix(on + "|") {
			keys = append(keys, k[len(on)+1:])
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// DependentKeys returns an instance's keys in the Dependents index: below each instance that it depends on, and below each service
// that it activates after.
func (r InstanceSpec) DependentKeys() []string {
	keys := make([]string, 0, len(r.DependsOn)+len(r.After))
	for _, on := range r.DependsOn {
		keys = append(keys, on+"|"+r.Key)
	}
	for _, service := range r.After {
		keys = append(keys, afterKey(r.System, service)+r.Key)
	}
	return keys
}

// afterKey returns the prefix in Dependents for the instances that activate after a service. It contains a space, so it
// cannot collide with an instance key.
func afterKey(system, service string) string { return "after " + system + "/" + service + "|" }

// KnownServices returns the sorted names of a system's services that have an instance, a state or a snapshot.
func KnownServices(s *State, system string) []string {
	known := map[string]bool{}
	prefix := system + "/"
	note := func(key string) {
		_, service, _ := SplitCustodyKey(key)
		known[service] = true
	}
	for key := range s.ByService.Prefix(prefix) {
		note(key)
	}
	for key := range s.Custody.Prefix(prefix) {
		note(key)
	}
	for key := range s.Snapshots.Prefix(prefix) {
		note(key)
	}
	return SortedKeys(known)
}

// AttrZone is the attribute that groups nodes which may fail together.
const AttrZone = "zone"
