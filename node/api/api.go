// Package api holds the types of the HTTP API under /v1 and a client for it.
//
// It imports no other package of the project, so that tools can use the API without the node's code. Fields may be
// added, but are never renamed or reused. A failed request has a status of 4xx or 5xx and an Error as its body.
//
// The API listens on the Unix socket DIR/api.sock, with mode 0660. On a manager, every user who can open it has all
// rights; services have none.
package api

import "time"

// MaxRequest bounds a JSON request, in bytes: a model with its files, base64 in JSON.
const MaxRequest = 8 << 20

// DefaultSystem is the system of requests that name none.
const DefaultSystem = "default"

// Error describes any failure, over HTTP and in the output of --json.
type Error struct {
	Code    string `json:"code"` // one of the Code constants
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
	Where   string `json:"where,omitempty"` // file:line, or the service or node concerned
	// Diagnostics is rendered text, one per problem, when Code is CodeInvalidModel.
	Diagnostics []string `json:"diagnostics,omitempty"`
	// Problems has the same problems as fields.
	Problems []Diagnostic `json:"problems,omitempty"`
	// NotLeader says that the request was passed on to a node that no longer leads, and was not begun there.
	NotLeader bool `json:"not_leader,omitempty"`
}

func (e *Error) Error() string { return e.Message }

// Codes of Error. Never renamed, never reused; an unknown one means failed.
const (
	CodeFailed       = "failed"
	CodeUsage        = "usage"
	CodeInvalidModel = "invalid_model"
	CodeStale        = "stale"     // somebody else deployed meanwhile: plan again
	CodeOutdated     = "outdated"  // the deployment in PlanRequest.MergedWith was replaced: merge again
	CodeOvertaken    = "overtaken" // the request would undo one that has a later PlanRequest.Stamp
	CodeNoQuorum     = "no_quorum" // no leader could be reached in time
	CodeNotFound     = "not_found"
	CodeConflict     = "conflict"
	CodeUnreachable  = "unreachable" // the node asked could not be reached
	CodeBuildFailed  = "build_failed"
	CodeRolledBack   = "rolled_back"
	CodeAborted      = "aborted"
	CodeDenied       = "denied"
)

// Member is a row of GET /v1/members.
type Member struct {
	ID         string            `json:"id"`
	Name       string            `json:"name"`
	Address    string            `json:"address"`       // host:port of the mesh
	Via        string            `json:"via,omitempty"` // the member through which the answering node reaches it; absent if directly
	Status     string            `json:"status"`        // alive|suspect|failed|left|draining|away|off|removed
	Role       string            `json:"role"`          // leader|voter|standby|follower|worker
	Zone       string            `json:"zone"`
	Attributes map[string]string `json:"attributes"`
	Version    string            `json:"version"`
	Note       string            `json:"note,omitempty"`   // what an operator should know, e.g. "must be upgraded"
	Relays     string            `json:"relays,omitempty"` // why connections to its services go through the keeper; absent if the kernel leads them
	Sick       string            `json:"sick,omitempty"`   // why it takes nothing new, e.g. "disk full: 12 MB free of 1.0 GB at /var/lib/isonomia"

	Systems []string `json:"systems,omitempty"` // the only ones that a dedicated worker runs and serves; absent for other nodes
	Drain   *Drain   `json:"drain,omitempty"`   // absent unless the node is drained

	// Both are in nanoseconds, as the answering node measured them. They are absent for that node, and for one that it does not reach.
	RTT         time.Duration  `json:"rtt,omitempty"`
	ClockOffset *time.Duration `json:"clock_offset,omitempty"` // positive if its clock is ahead; absent also if its release does not tell
}

// Members is the answer of GET /v1/members.
type Members struct {
	Members []Member `json:"members"`
	Warning string   `json:"warning,omitempty"` // e.g. no failover with fewer than three nodes
}

// Instance is one row of Status.
type Instance struct {
	System     string         `json:"system"`
	Service    string         `json:"service"`
	Node       string         `json:"node"` // name
	Address    string         `json:"address"`
	Container  string         `json:"container"`
	Phase      string         `json:"phase"`
	Reason     string         `json:"reason"`
	Generation uint64         `json:"generation"`
	Ports      map[string]int `json:"ports"`
	PID        int            `json:"pid,omitempty"`
	Health     string         `json:"health"` // healthy|degraded|unknown|""
	Since      time.Time      `json:"since"`  // since when it runs; if it does not, when its phase changed
	Row        string         `json:"row"`
	Obsolete   bool           `json:"obsolete,omitempty"`
	Managed    bool           `json:"managed,omitempty"` // it has managed state
	Attempts   int            `json:"attempts,omitempty"`
	Output     string         `json:"output,omitempty"` // last lines, when failed
	// Restarts counts how often it was started again since it became active, and NextTry is when that is due next.
	Restarts int        `json:"restarts,omitempty"`
	NextTry  *time.Time `json:"next_try,omitempty"`
	// StaysDown says that its program has failed, and that its restart policy does not start it again.
	StaysDown bool `json:"stays_down,omitempty"`
	// ExitCode is that of a program that has failed or was stopped, as a shell has it. It is absent if it is 0 or not known.
	ExitCode int `json:"exit_code,omitempty"`
	// LastExit says how the program ended last, even if it runs again. It is absent if that is not known.
	LastExit *Exit `json:"last_exit,omitempty"`
	// NextRun is when a service with a timetable starts next.
	NextRun *time.Time `json:"next_run,omitempty"`
	// IPAddress is a container's own address, which is unique in the cluster. SubnetAddresses has its address in each network with a subnet.
	IPAddress       string            `json:"ip_address,omitempty"`
	SubnetAddresses map[string]string `json:"subnet_addresses,omitempty"`
	// Published has HOST:PORT for each TCP port that a container publishes at the address of its node.
	Published []string `json:"published,omitempty"`
	// Sockets are the paths of those Ports that are Unix sockets: nothing listens on their numbers.
	Sockets map[string]string `json:"sockets,omitempty"`
	// ClosedPorts has the virtual port for each of Ports with expose = "cluster". Outsiders cannot reach these at Address.
	ClosedPorts map[string]int `json:"closed_ports,omitempty"`
	// AlsoOn has, for each of Ports that is published, the nodes that relay it because the service ran there.
	AlsoOn map[string][]string `json:"also_on,omitempty"`
	// Job says that it runs to completion, and that a person can run it.
	Job bool `json:"job,omitempty"`
	// LastRunFailed says that a job waits for its next run, and that its last one, by schedule or by hand, has failed.
	LastRunFailed bool `json:"last_run_failed,omitempty"`
	// Run is the last run by hand, of a job.
	Run *Run `json:"run,omitempty"`
	// StartWarning says what was wrong at its start, such as the answer that a published service gave, until the next deployment.
	StartWarning string `json:"start_warning,omitempty"`
	// WaitsForSnapshot says that it has been waiting for a while for the snapshot before its update.
	WaitsForSnapshot bool `json:"waits_for_snapshot,omitempty"`
	// SkippedSnapshots has the parts of StartWarning that tell of data without a snapshot before this update, by the service of the data.
	SkippedSnapshots map[string]string `json:"skipped_snapshots,omitempty"`
	// StartIncomplete says that the warning still holds: a port is closed, a check fails, or data are being worked on.
	StartIncomplete bool `json:"start_incomplete,omitempty"`
	// ChangedFiles are the mounted files, by their paths in the container, whose private copies the program has changed. No snapshot has these changes.
	ChangedFiles []string `json:"changed_files,omitempty"`
	// OldSecrets names the secrets of which it has another version than the newest.
	OldSecrets []string `json:"old_secrets,omitempty"`
	// StoppedBy names the person who stopped the service. It stays stopped until somebody starts it.
	StoppedBy string `json:"stopped_by,omitempty"`
	// NeverStarted says that the instance has been stopped since it was created, as after isonomia create.
	NeverStarted bool `json:"never_started,omitempty"`
	// Traffic is what went through its node's address for each port, by name. Instances of one service on one node share their addresses.
	Traffic map[string]Traffic `json:"traffic,omitempty"`

	Condition  Condition `json:"condition"`
	ShownPhase string    `json:"shown_phase"` // Phase; or "degraded" if it is active and not healthy, or "failed" with LastRunFailed
	Ready      bool      `json:"ready"`       // it is not obsolete, and works as far as is known
	// Dispensable says that it is lost and its service has other instances. Nothing waits for it.
	Dispensable bool `json:"dispensable,omitempty"`
	// OnTrial says that it has replaced another instance, and has not yet been healthy for long enough.
	OnTrial bool `json:"on_trial,omitempty"`
	// Retried says that it has failed to start, and was tried again.
	Retried bool `json:"retried,omitempty"`
	// MovingFrom names the node on which the service last served, until this instance is healthy. After a failed move, that is its own node.
	MovingFrom string `json:"moving_from,omitempty"`
	// NoDeadline says that it has failed in a first deployment that keeps running, and may now stay unready until the next deployment.
	NoDeadline bool `json:"no_deadline,omitempty"`
	// Index tells apart the instances of a service on one node, from 0. It is absent without per_node.
	Index *int `json:"index,omitempty"`
	// Role is "primary" for the instance that has the data of a server which can have replicas.
	Role string `json:"role,omitempty"`
	// Replicated says that a replica in sync has its data too.
	Replicated bool `json:"replicated,omitempty"`
	// Carrier names the service of type postgresql that has its data.
	Carrier string `json:"carrier,omitempty"`
	// Stranded says that its data are on a node that is down, so that it goes on only by a take-over.
	Stranded bool `json:"stranded,omitempty"`
	// Mirrored says that it is its system's mirror, or works on files that lie there.
	Mirrored bool `json:"mirrored,omitempty"`
	// Mirror describes the disk, if the instance is a mirror's primary and its node has answered.
	Mirror *MirrorDisk `json:"mirror,omitempty"`
	// Strict says that its commits wait for a replica.
	Strict bool `json:"strict,omitempty"`
	// Version tells people what it runs: the name of an image, a database server with its major version, or the beginning
	// of a package's id. It is absent for a program of the node, and in a WatchEvent.
	Version string `json:"version,omitempty"`
	// Label names a volume or a mount of a Compose project as its file does: "volume db_data", "mount ./images". Show it in place
	// of Service, and send Service in requests.
	Label string `json:"label,omitempty"`
	// NoHealthCheck says that it runs without a health check, so that Health says only whether its program keeps running.
	NoHealthCheck bool `json:"no_health_check,omitempty"`
	// ContainerPorts has the number inside the container for each of Ports, in a Compose project.
	ContainerPorts map[string]int `json:"container_ports,omitempty"`
	// PublishedAs has, for those of Ports that name their protocols, each PROTOCOL or ADDRESS/PROTOCOL.
	PublishedAs map[string][]string `json:"published_as,omitempty"`
}

// Status is the answer of GET /v1/status?system=NAME&consistent=1.
type Status struct {
	Cluster    string     `json:"cluster"`
	Leader     string     `json:"leader"` // name; "" while there is none
	System     string     `json:"system"`
	Generation uint64     `json:"generation"`
	Settled    bool       `json:"settled"`
	Outcome    string     `json:"outcome"` // of the newest intent
	Why        string     `json:"why,omitempty"`
	Index      uint64     `json:"index"`
	Stale      bool       `json:"stale"` // read from this node's own State without asking the leader
	Warning    string     `json:"warning,omitempty"`
	Instances  []Instance `json:"instances"`
	// URLs are those of the system's ingresses. Those in Maintenance show the maintenance page.
	URLs        []string `json:"urls,omitempty"`
	Maintenance []string `json:"maintenance,omitempty"`
	// Systems names the systems that are deployed, if this one is not.
	Systems []string `json:"systems,omitempty"`
	// Others are the other systems of which something is deployed.
	Others []string `json:"others,omitempty"`
	// NotAnswering has a line for each shared port that a node cannot answer, with the reason.
	NotAnswering []string `json:"not_answering,omitempty"`
	// FailedDrains lists the nodes whose last drain was undone, because a service of this system came up on no other node.
	FailedDrains []FailedDrain `json:"failed_drains,omitempty"`
	// Sick lists the nodes that take no new instances, by name.
	Sick []SickNode `json:"sick,omitempty"`
	// Problems has what is wrong with this system and with the cluster, the most urgent first. A WatchEvent has none.
	Problems []Problem `json:"problems,omitzero"`
	// AsOf is the last time at which a stale answer is known to have been current.
	AsOf time.Time `json:"as_of,omitzero"`
	// Unanswered names the nodes that count as up, and did not say what runs there.
	Unanswered []string `json:"unanswered,omitempty"`
	// Deployed is the deployment whose model runs: the newest that has settled. It is absent before the first, and in a WatchEvent.
	Deployed *Deployed `json:"deployed,omitempty"`

	// OneOffs has the last commands of isonomia run that have ended, oldest first, and then those that are running.
	OneOffs []OneOffStatus `json:"one_offs,omitempty"`
	// Finishing says what the cluster still has to do for an accepted command, such as deleting data. The system has not settled until then.
	Finishing string `json:"finishing,omitempty"`
	// Importing says that it copies host paths for a deployment that has not begun yet.
	Importing bool `json:"importing,omitempty"`

	Condition Condition       `json:"condition"`
	Summary   string          `json:"summary"` // one line for people
	Services  []ServiceStatus `json:"services"`
	Progress  Progress        `json:"progress"`
	Replicas  []Replica       `json:"replicas,omitempty"`

	DrainedReplicas []DrainedReplica `json:"drained_replicas,omitempty"`
	// FailureCost is by the copies that exist. It is absent if no live node has a service, and in a WatchEvent.
	FailureCost *FailureCost `json:"failure_cost,omitempty"`
	// Compose says that the system is a Compose project.
	Compose bool `json:"compose,omitempty"`
	// Labels has the Instance.Label of each volume and mount, and of each service whose Compose name differs, by service. It includes earlier volumes.
	Labels map[string]string `json:"labels,omitempty"`
	// Names has, for the same services, the name that every command and route accepts, such as db_data, ./images or volume:db.
	Names map[string]string `json:"names,omitempty"`
	// Volumes are the named volumes of a Compose project that are deployed or still have data. A WatchEvent has none.
	Volumes []NamedVolume `json:"volumes,omitempty"`
	// Remedies say what brings back the services that wait for a node that is down. A WatchEvent has none.
	Remedies []OutageRemedy `json:"remedies,omitempty"`
	// OtherManagers is as in Overview. It is set only while the answering node has no leader.
	OtherManagers []Manager `json:"other_managers,omitempty"`
	// UsedData has, by service, the volumes, host paths and databases with snapshots on which it depends directly. A WatchEvent has none.
	UsedData map[string][]string `json:"used_data,omitempty"`
	// WithoutBackup lists the data that no backup remote has. A WatchEvent has none.
	WithoutBackup []UnsavedData `json:"without_backup,omitempty"`
	// Preview is set if the system is a copy, or expires.
	Preview *Preview `json:"preview,omitempty"`
}

// UnsavedData is a volume, database or host path that has no backup.
type UnsavedData struct {
	Service string `json:"service"`
	Path    string `json:"path,omitempty"` // of a host path
	Node    string `json:"node,omitempty"` // set if the path is in no snapshot either; Service then writes to it there
	Reason  string `json:"reason"`
}

// Deployed says where the running model of a system came from.
type Deployed struct {
	Kind string    `json:"kind"` // deploy|rollback|undeploy|restore|recover
	At   time.Time `json:"at"`
	By   string    `json:"by"`
	Why  string    `json:"why,omitempty"`
}

// SickNode is a node that takes no new instances; those that it has stay.
type SickNode struct {
	Node string `json:"node"` // name
	Why  string `json:"why"`
}

// Reservation is a row of GET /v1/ports.
type Reservation struct {
	System   string `json:"system"`
	Service  string `json:"service"`
	Name     string `json:"name"`
	Resource string `json:"resource"`
	Number   int    `json:"number"`
	Scope    string `json:"scope"`          // private|shared|fixed
	Node     string `json:"node,omitempty"` // name, for private
	// Last is the number that was given out last in its range.
	Last int `json:"last,omitempty"`
	// AlsoOn names the nodes that relay a published port, because its service ran there.
	AlsoOn []string `json:"also_on,omitempty"`
	// NotAnswering names the nodes that cannot answer a shared or relayed port, because another program there has the number.
	NotAnswering []string `json:"not_answering,omitempty"`
	// Ways says how connections get to the service, where the number is an address. A service that binds it itself has none.
	Ways []PortWay `json:"ways,omitempty"`
	// Reach is set by GET /v1/ports for a network port that an instance has.
	Reach *Reach `json:"reach,omitempty"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
	// ContainerPort is the number inside the container, for a port of a Compose project.
	ContainerPort int `json:"container_port,omitempty"`
}

// PortWay is how connections to a number of a node get to the service.
type PortWay struct {
	Node string `json:"node"` // name
	Way  string `json:"way"`  // kernel: directly | relay: through the keeper | held: they wait for an instance
	Why  string `json:"why,omitempty"`
	Held int    `json:"held,omitempty"` // connections that wait
	// Traffic is nil where nothing is counted.
	Traffic *Traffic `json:"traffic,omitempty"`
	// Socket is the path of an address that is a Unix socket.
	Socket string `json:"socket,omitempty"`
}

// Traffic counts closed connections, and the bytes that their clients sent and received.
type Traffic struct {
	Connections uint64 `json:"connections"`
	Received    uint64 `json:"received"` // from clients
	Sent        uint64 `json:"sent"`     // to clients
}

// HistoryEntry is a row of GET /v1/history?system=NAME&consistent=1.
type HistoryEntry struct {
	Generation uint64    `json:"generation"`
	Base       uint64    `json:"base"`
	Intent     uint64    `json:"intent"`
	Kind       string    `json:"kind"` // deploy|rollback|undeploy|auto-rollback|adapt|restart|stop|start|scale|run|restore
	At         time.Time `json:"at"`
	By         string    `json:"by"`
	Why        string    `json:"why"`
	Outcome    string    `json:"outcome"` // running|settled|rolled_back|superseded|aborted|stuck|failed
	// Continued marks a superseded generation whose deployment has succeeded, and goes on in a later one, as after a failover.
	Continued bool `json:"continued,omitempty"`
	// Snapshots has, by service, the number of the snapshot with the data from before the generation. 0 says that the data got none.
	Snapshots map[string]uint64 `json:"snapshots,omitempty"`
	// Both come only with changes=1. The oldest generation that is kept may have no Diff.
	Diff    *GenerationDiff `json:"diff,omitempty"`
	Failure *DeployFailure  `json:"failure,omitempty"`
	// ShownWhy is Why in the words of a Compose file. It is absent if that makes no difference.
	ShownWhy string `json:"shown_why,omitempty"`
}

// TokenRequest is the body of POST /v1/tokens.
type TokenRequest struct {
	Role string        `json:"role"`         // manager (default) | worker
	Uses int           `json:"uses"`         // default 1
	TTL  time.Duration `json:"ttl"`          // nanoseconds, default one hour
	By   string        `json:"by,omitempty"` // see DeployRequest
}

// DedicatedTokenRequest is the body of POST /v1/tokens/dedicated, which creates a token for workers that run and serve only some systems.
type DedicatedTokenRequest struct {
	Systems []string      `json:"systems"`      // at least one; they need not be deployed yet
	Uses    int           `json:"uses"`         // default 1
	TTL     time.Duration `json:"ttl"`          // nanoseconds, default one hour
	By      string        `json:"by,omitempty"` // see DeployRequest
}

// TokenCreated is the answer of POST /v1/tokens: the only time that the secret is shown.
type TokenCreated struct {
	ID    string `json:"id"`
	Token string `json:"token"`
}

// Token is a row of GET /v1/tokens; DELETE /v1/tokens/{id} revokes one.
type Token struct {
	ID       string    `json:"id"`
	Role     string    `json:"role"`
	UsesLeft int       `json:"uses_left"`
	Expires  time.Time `json:"expires"`
	Created  time.Time `json:"created"`
	By       string    `json:"by"`
	// Systems are those to which the token limits its workers or its user. They are absent without a limit.
	Systems *[]string `json:"systems,omitempty"`
}

// MissingRequest is the body of POST /v1/objects/missing: hex ids, at most 10,000. The answer is MissingReply. The
// client then sends the missing objects with PUT /v1/objects, a stream of snapshotstore frames.
type MissingRequest struct {
	IDs []string `json:"ids"`
}

// MissingReply names the objects that the node's store lacks.
type MissingReply struct {
	IDs []string `json:"ids"`
}

// BuildRequest is the body of POST /v1/builds. The answer is a stream of BuildEvent, one JSON object per line.
type BuildRequest struct {
	System  string            `json:"system"`
	Service string            `json:"service"`
	Source  string            `json:"source"` // tree id, hex; its objects are in the node's store already
	Command []string          `json:"command"`
	Env     map[string]string `json:"env,omitempty"`
	Timeout time.Duration     `json:"timeout,omitempty"`
	Rebuild bool              `json:"rebuild,omitempty"`
	Network bool              `json:"network,omitempty"` // without it the build reaches nobody
	For     string            `json:"for,omitempty"`     // the kind of machine, as in "linux/arm64", of which a node is to build; "" = this one
	Uses    map[string]string `json:"uses,omitempty"`    // service -> tree id: packages that the command or the environment name

	// These choose the node, and are no input of the build.
	Requires []string `json:"requires,omitempty"` // of the service; nodes that have them are preferred
	Pinned   []string `json:"pinned,omitempty"`   // the nodes to which the service is pinned; they are preferred
	Here     bool     `json:"here,omitempty"`     // build on the node that is asked, and on no other
}

// BuildEvent is one line of the answer to POST /v1/builds; the last one has Output or Error set.
type BuildEvent struct {
	Log    string `json:"log,omitempty"`
	Output string `json:"output,omitempty"` // tree id of the package
	Cached bool   `json:"cached,omitempty"` // known before: nothing was built
	Error  *Error `json:"error,omitempty"`
}

// PlanRequest is the body of POST /v1/plan.
type PlanRequest struct {
	System   string            `json:"system"`
	Kind     string            `json:"kind"`               // deploy|undeploy|rollback|restore|restart|stop|start|scale
	Files    map[string][]byte `json:"files,omitempty"`    // the model, for deploy
	Packages map[string]string `json:"packages,omitempty"` // service -> tree id, for deploy
	Services []string          `json:"services,omitempty"` // for undeploy: empty means all; for restore and scale: the one
	To       uint64            `json:"to,omitempty"`       // for rollback: a generation; 0 means the one before
	// KeepDependents lets an undeploy remove services of a Compose project although other containers depend on them. Those keep running.
	KeepDependents bool `json:"keep_dependents,omitempty"`
	// MergedWith is DeployedProject.Intent, if the request takes anything over from that deployment. The error has CodeOutdated if there is a newer one.
	MergedWith *uint64 `json:"merged_with,omitempty"`
	// Stamp is from POST /v1/deploy/stamp. A deploy, undeploy or rollback fails with CodeOvertaken if it would undo a request that began later. Without
	// a stamp, a request begins when the leader accepts it.
	Stamp Stamp `json:"stamp,omitzero"`
	// WithState makes a rollback bring back the data of the changed services, too.
	WithState bool `json:"with_state,omitempty"`
	// AbandonVolumes lets a deploy or a rollback go on although a service would no longer see the data in one of its volumes,
	// or would start without the data that it had under another name.
	AbandonVolumes bool `json:"abandon_volumes,omitempty"`
	// Node is where a restore places the service, and Snapshot the number of its snapshot; 0: the newest. A restart is on that node only; "" means
	// everywhere.
	Node     string `json:"node,omitempty"`
	Snapshot uint64 `json:"snapshot,omitempty"`
	// With are further stores that a restore gives a snapshot, where they are.
	With Stores `json:"with,omitempty"`
	// Args are added to the command of a job, for a run. The job of a Compose project takes none: see POST /v1/run.
	Args []string `json:"args,omitempty"`
	// NoDeps keeps a restart from also restarting the services that name a restarted one in restart_with.
	NoDeps bool `json:"no_deps,omitempty"`
	// StopTimeout is how many seconds the programs that the change stops may take to exit, in place of their own grace times.
	StopTimeout *uint32 `json:"stop_timeout,omitempty"`
	// Instances is how many containers a scale gives a service of a Compose project. In an HCL model it counts nodes.
	Instances int `json:"instances,omitempty"`
	// Explain names services whose places a deploy's plan explains, at most MaxExplained. "*" means all that would
	// start or move, or all if none would.
	Explain []string `json:"explain,omitempty"`
	// NewSecrets names secrets that a plan takes as set to a new value. It stores nothing.
	NewSecrets []string `json:"new_secrets,omitempty"`
	// Imports has, by service, the ids of the snapshots with which the volumes of a deploy begin. In a plan, an id may be "coming".
	Imports map[string]string `json:"imports,omitempty"`
	// KeepSecrets makes a rollback keep the present values of the secrets that the undone deployments have set.
	KeepSecrets bool `json:"keep_secrets,omitempty"`

	// The following fields are for a deploy.

	// Language is "compose" if Files were translated from a Compose project, and otherwise "hcl". It may be empty unless a file is called
	// compose.hcl.
	Language string `json:"language,omitempty"`
	// Project has the Compose files from which Files were translated.
	Project *Project `json:"project,omitempty"`
	// Translation is what the cluster remembers for the next translation of that project.
	Translation *Translation `json:"translation,omitempty"`
	// VolumeNames has Docker's names for the named volumes of that project, by service. If another volume has one of the names, the error has
	// CodeConflict, and the service in Where.
	VolumeNames map[string]VolumeName `json:"volume_names,omitempty"`
	// Declared has the model's names for all services and named volumes in the files of that project, even if they are not deployed. gc spares their
	// data. If it is empty, gc spares all data that it has spared before.
	Declared []string `json:"declared,omitempty"`
	// Images describes those of Packages that are container images, under the same keys.
	Images map[string]ImageVersion `json:"images,omitempty"`
	// Labels has the Instance.Label of the volumes and mounts of a Compose project, by service.
	Labels map[string]string `json:"labels,omitempty"`
	// Only names the services that the deploy is about; empty means all. Other jobs do not run, and other services keep
	// their scale, and stay stopped.
	Only []string `json:"only,omitempty"`
	// StartStopped starts the services that a person has stopped.
	StartStopped bool `json:"start_stopped,omitempty"`
	// NoStart leaves new and changed containers stopped.
	NoStart bool `json:"no_start,omitempty"`
	// Recreate names services that restart even if nothing about them has changed.
	Recreate []string `json:"recreate,omitempty"`
	// Restart is like Recreate, but the containers of these services keep the files that they wrote outside their volumes.
	Restart []string `json:"restart,omitempty"`
	// KeepRunning leaves the other services running if one fails and there is no earlier deployment to go back to.
	KeepRunning bool `json:"keep_running,omitempty"`
	// NoSnapshot lets a new image or package start even if the data that it can change gets no snapshot: see Plan.MissingSnapshots.
	NoSnapshot bool `json:"no_snapshot,omitempty"`
	// AcceptExits lets the deployment succeed if a container exits before it is healthy, unless it is restarted or has dependents.
	AcceptExits bool `json:"accept_exits,omitempty"`
	// OneOff is the command for which this deploy starts dependencies and makes volumes. They are placed as if its service were deployed too.
	OneOff *OneOffModel `json:"one_off,omitempty"`
	// CopyOf makes a new system a copy of another one. POST /v1/previews copies the data.
	CopyOf string `json:"copy_of,omitempty"`
	// TTL is the time in nanoseconds after which a new system or a copy is removed with all its data. 0 ends the expiry.
	TTL *time.Duration `json:"ttl,omitempty"`
}

// MaxExplained bounds the services that a plan explains.
const MaxExplained = 100

// Placement says why a service is on its nodes, and why not on the others.
type Placement struct {
	Service string       `json:"service"`
	On      []NodeReason `json:"on"`
	Not     []NodeReason `json:"not"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
}

// NodeReason is a node with a reason.
type NodeReason struct {
	Node string `json:"node"` // name
	Why  string `json:"why"`
}

// Change is one line of a Plan.
type Change struct {
	Action  string   `json:"action"` // start|stop|restart|move|keep|retry|change
	Service string   `json:"service"`
	Node    string   `json:"node"`           // where it will be (or was, for stop)
	From    string   `json:"from,omitempty"` // for move
	Reasons []string `json:"reasons"`
	// Pause is why clients have to wait while a service restarts or moves; absent if nobody notices.
	Pause string `json:"pause,omitempty"`
	// Job is set for a job that is added, replaced or removed. It has no clients to wait.
	Job bool `json:"job,omitempty"`
	// Index is as in Instance.
	Index *int `json:"index,omitempty"`
	// PolicyOnly says that nothing changes but the policy of its snapshots.
	PolicyOnly bool `json:"policy_only,omitempty"`
	// Image says how its container image changes, as in "1.39.16 → 1.39.17".
	Image string `json:"image,omitempty"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`
}

// Plan is the answer of POST /v1/plan. Digest names the resulting manifest. A deploy sends it back, and is refused as
// stale if it would lead to another manifest.
type Plan struct {
	System string `json:"system"`
	Base   uint64 `json:"base"`
	Digest string `json:"digest"`
	Empty  bool   `json:"empty"` // nothing would change
	// Settled is set if the plan is empty and the system has settled. It is the answer that a deploy would get, so the
	// client need not ask.
	Settled *DeployReply `json:"settled,omitempty"`
	// Strangers are the services that would stop because the model seems to belong to another system. Deploying then
	// needs DeployRequest.Replace.
	Strangers []string      `json:"strangers,omitempty"`
	Changes   []Change      `json:"changes"`
	Ports     []Reservation `json:"ports,omitempty"` // new ones
	Released  []Reservation `json:"released,omitempty"`
	Warnings  []string      `json:"warnings,omitempty"`
	Fetch     int64         `json:"fetch_bytes,omitempty"`
	// Notes are facts about the change. Unlike warnings, they need no action.
	Notes []string `json:"notes,omitempty"`
	// Public are all ports of the system that the model leaves open to everybody. An empty plan does not list them.
	Public []Reservation `json:"public,omitempty"`
	// Ingress has the ingresses that are added, changed or removed.
	Ingress []IngressChange `json:"ingress,omitempty"`
	// SQL says which files of the databases' packages run, and which do not.
	SQL []SQLPlan `json:"sql,omitempty"`
	// Placements are the requested explanations.
	Placements []Placement `json:"placements,omitempty"`
	// TakesSecrets says that the deploy request can bring the values of PlanRequest.NewSecrets.
	TakesSecrets bool `json:"takes_secrets,omitempty"`
	// KeepsRunning says that the deployment is not rolled back if a service fails: see PlanRequest.KeepRunning.
	KeepsRunning bool `json:"keeps_running,omitempty"`
	// Quorum is set by POST /v1/whatif for nodes that fail. It is the same in all plans.
	Quorum *Quorum `json:"quorum,omitempty"`
	// Outlook says what becomes of each instance if the quorum is lost: keep or stop. The plan itself is then empty.
	Outlook []Change `json:"outlook,omitempty"`
	// FailureCost is by the policies after the change. In POST /v1/whatif it is for the nodes that fail, by the copies that exist.
	FailureCost *FailureCost `json:"failure_cost,omitempty"`
	// SameFailureCost says that the change leaves the system's protection as it is.
	SameFailureCost bool `json:"same_failure_cost,omitempty"`
	// SkippedSnapshots names the services of which Warnings says that their data will get no snapshot before the update.
	SkippedSnapshots []string `json:"skipped_snapshots,omitempty"`
	// MissingSnapshots names the services whose data needs a snapshot before a new image or package, and cannot get one; Warnings says why. Without
	// PlanRequest.NoSnapshot, the deployment would fail.
	MissingSnapshots []string `json:"missing_snapshots,omitempty"`
}

// DeployRequest is the body of POST /v1/deploy, for every kind of PlanRequest.
type DeployRequest struct {
	PlanRequest
	Proposal string `json:"proposal"` // id drawn by the client: a retry after a lost reply gets the same answer
	Base     uint64 `json:"base"`
	Digest   string `json:"digest"`
	By       string `json:"by,omitempty"` // between nodes: the person who asked. A caller on a node's socket is known by the kernel.
	Why      string `json:"why,omitempty"`
	Replace  bool   `json:"replace,omitempty"` // Plan.Strangers may stop
	// Ticket is that of the client's TurnRequest. Without one, the node itself waits a while for a running deployment before it answers with CodeStale.
	Ticket string `json:"ticket,omitempty"`
	// Secrets has the values of the plan's new secrets, if Plan.TakesSecrets. They are set together with the generation, and
	// taken back if it fails or is aborted.
	Secrets map[string][]byte `json:"secrets,omitempty"`
	// Deletes, for an undeploy, has the cluster delete data once the services have stopped. POST /v1/gc with the same proposal waits for that.
	Deletes *Deletion `json:"deletes,omitempty"`
	// HostPaths are copied into their volumes first, while the services that write to them are stopped. The answer comes when the deployment begins.
	// Until the files have arrived, Imports has "coming" for each of these volumes.
	HostPaths []HostPathImport `json:"host_paths,omitempty"`
}

// Deletion names the data that an undeploy deletes.
type Deletion struct {
	Services    []string `json:"services"`
	KeepsSystem bool     `json:"keeps_system,omitempty"` // as in GCRequest
}

// HostPathImport is a path of a node whose files a volume gets.
type HostPathImport struct {
	Volume string `json:"volume"`
	// Service and Server are as in ImportRequest.
	Service string `json:"service"`
	Server  bool   `json:"server,omitempty"`
	Node    string `json:"node"`
	Path    string `json:"path"`
}

// DeployReply says which generation was made. Unchanged means that there was nothing to do and nothing was written.
type DeployReply struct {
	System     string `json:"system"`
	Generation uint64 `json:"generation"`
	Intent     uint64 `json:"intent"`
	Unchanged  bool   `json:"unchanged"`
	Index      uint64 `json:"index,omitempty"` // of the log; the node that answers has seen it
}

// AbortRequest is the body of POST /v1/abort.
type AbortRequest struct {
	System   string `json:"system"`
	By       string `json:"by,omitempty"` // see DeployRequest
	Proposal string `json:"proposal"`
}

// WatchEvent is one line of GET /v1/watch?system=NAME&intent=N: the Status whenever it has changed. The stream ends
// with the intent's final outcome; after a rollback or an abort, once that has settled.
type WatchEvent struct {
	Status  Status `json:"status"`
	Outcome string `json:"outcome"` // of the intent asked for
	Why     string `json:"why,omitempty"`
	Service string `json:"service,omitempty"` // that failed, when it was rolled back
	Node    string `json:"node,omitempty"`    // where
	Output  string `json:"output,omitempty"`  // its last lines
	Done    bool   `json:"done"`
	// WayBack says, after a rollback or an abort, which data may have been changed, and how to get them back.
	WayBack string `json:"way_back,omitempty"`
	// AwaitedNodes names the nodes that are down or sick, if the system's newest generation can do nothing more without them.
	AwaitedNodes []string `json:"awaited_nodes,omitempty"`
	// RefusedRestarts lists the restarts of the intent's services that were rolled back before they stopped anything.
	RefusedRestarts []RefusedRestart `json:"refused_restarts,omitempty"`
}

// RefusedRestart is a restart whose new instances could not be prepared, for example on a full disk. The old instances keep running.
type RefusedRestart struct {
	Generation uint64 `json:"generation"`
	Why        string `json:"why"`
}

// LogLine is one line of GET /v1/logs?system=&service=&node=&tail=N&follow=1&since=RFC3339.
type LogLine struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"`
	Service string    `json:"service"`
	Stream  string    `json:"stream"` // stdout|stderr|keeper
	Text    string    `json:"text"`
	// Cut is set if the line continues in a later LogLine of the same stream, or has no end yet.
	Cut bool `json:"cut,omitempty"`
	// Index is the Instance.Index of the replica that wrote the line, in a Compose project.
	Index int `json:"index,omitempty"`
	// Gap is "begins" when the lines of Node stop arriving, and "ends" before those that it has written meanwhile. Such a line has no text,
	// and is sent only on request.
	Gap string `json:"gap,omitempty"`
	// Position is the place after the line in the log of this node, service and index. Unlike At, it does not depend on the clock.
	Position uint64 `json:"position,omitempty,string"`
}

// Event is one line of GET /v1/events?tail=N&follow=1. Each node keeps a ring of its events; the answer merges them.
type Event struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"`
	Kind    string    `json:"kind"`
	System  string    `json:"system,omitempty"`
	Service string    `json:"service,omitempty"`
	Message string    `json:"message"`
	// Services are those that a new generation starts, stops, replaces or moves.
	Services []string `json:"services,omitempty"`
	// Code is that of the problem that has begun or ended. Alert is the id of its alert, which pairs the two events.
	Code  string `json:"code,omitempty"`
	Alert string `json:"alert,omitempty"`
	// Summary is the Message of an audited action in the words of the command line, with its details.
	Summary string `json:"summary,omitempty"`
	// By names the sender of a request, and From is the sender's address if it was remote. Only GET /v1/audit sets
	// them.
	By   string `json:"by,omitempty"`
	From string `json:"from,omitempty"`
	// Label is as in Instance.
	Label string `json:"label,omitempty"`

	// Outcome says how the work of an audited request ended. Operation is the id of its route.
	Outcome   AuditOutcome `json:"outcome,omitempty"`
	Operation string       `json:"operation,omitempty"`
	// Owner is set if the sender is an API token. It names the user who made it, or else the first token from which it stems.
	Owner string `json:"owner,omitempty"`
	// Count is the number of equal requests for which an audit entry stands. It is absent for changes, which each have their own entry.
	Count int `json:"count,omitempty"`
	// First is the time of the first request, if the audit entry may get newer versions: when it is repeated, or when its work ends. All versions have
	// the same Node, By and First.
	First time.Time `json:"first,omitzero"`
}

// Kinds of the events of problems.
const (
	EventProblem  = "problem"
	EventResolved = "resolved"
)

// Version is the answer of GET /v1/version.
type Version struct {
	Version string `json:"version"`
	Go      string `json:"go"`
	Node    string `json:"node"`
	ID      string `json:"id"`
}

// Run is a run of a job that a person asked for.
type Run struct {
	Generation uint64 `json:"generation"`
	Outcome    string `json:"outcome,omitempty"` // RunDone or RunFailed; "": it has not ended
	ExitCode   int    `json:"exit_code,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// Outcomes of a Run.
const (
	RunDone   = "done"
	RunFailed = "failed"
)
