package state

import "time"

// Command is a decision for the log. Apply checks it against the current State and stores it, or returns an error code
// and changes nothing. Each type of command has a permanent number in raftfsm's codec.
type Command interface{ command() }

// Code says why a command was refused; "" means it was accepted.
type Code string

// Codes of Result. Never rename them: they are sent over the network and stored in State.Proposals.
const (
	OK             Code = ""
	ErrStale       Code = "stale"        // base is not the newest generation
	ErrUnknown     Code = "unknown"      // names something that is not there
	ErrConflict    Code = "conflict"     // would break a uniqueness rule
	ErrExpired     Code = "expired"      // token
	ErrUsed        Code = "used_up"      // token
	ErrRevoked     Code = "revoked"      // token unknown or revoked
	ErrSecret      Code = "wrong_secret" // token
	ErrRemoved     Code = "removed"      // node key is barred
	ErrLimit       Code = "limit"        // a table is full
	ErrGate        Code = "gate"         // a gate does not hold
	ErrPhase       Code = "phase"        // not possible in the instance's phase
	ErrEpoch       Code = "epoch"        // the node was marked down since
	ErrInvalid     Code = "invalid"      // malformed
	ErrInitialised Code = "initialised"
	ErrDenied      Code = "denied" // the proposing node lacks the right: see MayPropose
)

// Result is the answer to one command.
type Result struct {
	Code       Code      `cbor:"1,keyasint,omitempty"`
	Message    string    `cbor:"2,keyasint,omitempty"`
	Generation uint64    `cbor:"3,keyasint,omitempty"`
	Intent     uint64    `cbor:"4,keyasint,omitempty"`
	Verdicts   []Verdict `cbor:"5,keyasint,omitempty"` // one per claim or report, in order
	Index      uint64    `cbor:"6,keyasint,omitempty"` // log index
	Value      string    `cbor:"7,keyasint,omitempty"`
}

// Err returns the result as an error, nil when accepted.
func (r Result) Err() error {
	if r.Code == OK {
		return nil
	}
	return &ResultError{r}
}

// ResultError is a refused command as an error.
type ResultError struct{ Result Result }

func (e *ResultError) Error() string {
	if e.Result.Message != "" {
		return e.Result.Message
	}
	return string(e.Result.Code)
}

// Verdict is the answer to one claim or report.
type Verdict struct {
	Code   Code   `cbor:"1,keyasint,omitempty"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// Init creates the cluster. It must be the first command of the log.
type Init struct {
	Cluster Cluster `cbor:"1,keyasint"`
	Node    Node    `cbor:"2,keyasint"`
}

// Admit adds a machine that presents a token. It is idempotent for each node key.
type Admit struct {
	Token  string    `cbor:"1,keyasint"`
	Secret []byte    `cbor:"2,keyasint"` // SHA-256 of the secret shown
	Node   Node      `cbor:"3,keyasint"` // Server says that its agent is root
	Now    time.Time `cbor:"4,keyasint"`
	Proof  []byte    `cbor:"5,keyasint,omitempty"` // for a token with a Key: the signature of Text
}

// CreateToken stores a new token. It also deletes tokens that expired long before its Created time.
type CreateToken struct {
	Token Token `cbor:"1,keyasint"`
}

// RevokeToken deletes a token.
type RevokeToken struct {
	ID string `cbor:"1,keyasint"`
}

// UpdateNode changes a node's record of itself.
type UpdateNode struct {
	ID         string            `cbor:"1,keyasint"`
	Attributes map[string]string `cbor:"2,keyasint"`
	Host       string            `cbor:"3,keyasint"`
	Version    string            `cbor:"4,keyasint"`
	StateMax   int               `cbor:"5,keyasint"`
	Sick       string            `cbor:"6,keyasint,omitempty"` // at most MaxSick bytes
	Taken      []int             `cbor:"7,keyasint,omitempty"` // since Version 3
}

// MarkDown marks a node that the leader has not heard for the grace time. Its instances become lost.
type MarkDown struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"` // the node's epoch before this command raises it
	Why   string `cbor:"3,keyasint"`
}

// MarkUp says that a node that was down is heard again.
type MarkUp struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
}

// Fence says that the lease of a node that is down is over: nothing exclusive runs there any more.
type Fence struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"` // as it was raised when the node was marked down
}

// TakeOver ends the custody of a fenced node. The state continues on another node, from a snapshot that other nodes
// hold. Data written after that snapshot exist on the fenced node only.
type TakeOver struct {
	System    string    `cbor:"1,keyasint"`
	Service   string    `cbor:"2,keyasint"`
	Container string    `cbor:"3,keyasint"`
	Node      string    `cbor:"4,keyasint"` // id of the node that has custody, or that the state was moving from
	Epoch     uint64    `cbor:"5,keyasint"` // of the node
	Snapshot  uint64    `cbor:"6,keyasint"` // generation
	At        time.Time `cbor:"7,keyasint"`
	// Forced says that a person accepts that the service may still run on the node. Since Version 6.
	Forced bool `cbor:"8,keyasint,omitempty"`
	// Manual says that a person asked for it, and Exact that they named the snapshot. Since Version 7.
	Manual bool `cbor:"9,keyasint,omitempty"`
	Exact  bool `cbor:"10,keyasint,omitempty"`
}

// Leave takes an empty node out of the cluster until it comes back.
type Leave struct {
	ID    string `cbor:"1,keyasint"`
	Epoch uint64 `cbor:"2,keyasint"`
}

// Rejoin makes a node that left a member again.
type Rejoin struct {
	ID string `cbor:"1,keyasint"`
}

// DrainNode asks that all instances move off a node (On), or allows instances there again.
type DrainNode struct {
	ID string `cbor:"1,keyasint"`
	On bool   `cbor:"2,keyasint"`
	// Failure is set if the leader ends the drain. Since Version 26.
	Failure DrainFailure `cbor:"130,keyasint,omitzero" json:",omitzero"`
}

// RemoveNode bars a node's key for ever, and frees what the node held.
type RemoveNode struct {
	ID string    `cbor:"1,keyasint"`
	At time.Time `cbor:"2,keyasint"`
}

// SealCA replaces the sealed copies of the CA key: one for each raft server.
type SealCA struct {
	Sealed map[string][]byte `cbor:"1,keyasint"`
}

// Begin starts the proposal of a generation. It has no effect before Commit.
type Begin struct {
	Proposal string    `cbor:"1,keyasint"`
	System   string    `cbor:"2,keyasint"`
	Base     uint64    `cbor:"3,keyasint"`
	Kind     string    `cbor:"4,keyasint"`
	Excluded []string  `cbor:"6,keyasint"`
	Target   uint64    `cbor:"7,keyasint"` // rollback
	Intent   uint64    `cbor:"8,keyasint"` // adapt: the intent it belongs to; else 0 = a new one
	By       string    `cbor:"9,keyasint"`
	Why      string    `cbor:"10,keyasint"`
	At       time.Time `cbor:"11,keyasint"`
	Origin   string    `cbor:"12,keyasint"`
	Digest   string    `cbor:"13,keyasint"`
	Ending   Outcome   `cbor:"14,keyasint"` // for the running intent that it replaces: superseded, rolled_back, aborted
	Reason   string    `cbor:"15,keyasint"` // of that outcome
	Failed   Fault     `cbor:"16,keyasint"` // the failure that caused this rollback
	Moves    int       `cbor:"17,keyasint,omitempty"`
	// Scaled becomes Intent.Scaled. For a generation of an existing intent, nil keeps the old value.
	Scaled map[string]int `cbor:"18,keyasint,omitempty"`
	// Transplant is that of the new intent's Source.
	Transplant *Transplant `cbor:"19,keyasint,omitempty" json:",omitempty"`
	// WithdrawsSecrets says that the generation was composed WithoutTrialSecrets. Since Version 15.
	WithdrawsSecrets bool `cbor:"20,keyasint,omitempty" json:",omitempty"`

	// NodeBound names the services whose own files never move: see OwnFiles. Since Version 26.
	NodeBound []string `cbor:"130,keyasint,omitempty" json:",omitempty"`

	// The following fields count since Version 22.

	// Format and Project are those of the new intent's Source, and KeepsRunning is that of the intent.
	Format       SourceFormat `cbor:"21,keyasint,omitzero" json:",omitzero"`
	Project      []byte       `cbor:"22,keyasint,omitempty" json:",omitempty"`
	KeepsRunning bool         `cbor:"23,keyasint,omitempty" json:",omitempty"`
	// RestoresSecrets has the earlier versions that a rollback makes the present ones again, by the name of the secret.
	RestoresSecrets map[string]uint64 `cbor:"24,keyasint,omitempty" json:",omitempty"`
	// Labels are those of the new intent's Source.
	Labels map[string]string `cbor:"30,keyasint,omitempty" json:",omitempty"`

	// Restores, Switchover and ForOneOff are those of the new intent. Since Version 25.
	Restores   bool `cbor:"31,keyasint,omitempty" json:",omitempty"`
	Switchover bool `cbor:"32,keyasint,omitempty" json:",omitempty"`
	ForOneOff  bool `cbor:"34,keyasint,omitempty" json:",omitempty"`
	// AcceptsExits is that of the new intent. Since Version 25.
	AcceptsExits bool `cbor:"35,keyasint,omitempty" json:",omitempty"`
	// ChangesNothing says that new Compose files at most start or stop the services as they are defined. Since Version 26.
	ChangesNothing bool `cbor:"100,keyasint,omitempty" json:",omitempty"`
	// Task is the deletion that follows an undeploy. Since Version 26.
	Task *Task `cbor:"102,keyasint,omitempty" json:",omitempty"`
	// VolumeNames are those of the new intent's Source. Since Version 25.
	VolumeNames VolumeNames `cbor:"33,keyasint,omitempty" json:",omitempty"`
	// Declared is that of the new intent's Source. Since Version 26.
	Declared []string `cbor:"50,keyasint,omitempty" json:",omitempty"`
	// StopTimeout is that of the generation. Since Version 25.
	StopTimeout time.Duration `cbor:"80,keyasint,omitempty" json:",omitempty"`
}

// Part carries the instances that change, reservations and source files of a begun generation, at most plan.PartBytes.
type Part struct {
	Proposal string            `cbor:"1,keyasint"`
	Number   int               `cbor:"2,keyasint"` // 0, 1, 2 ...: a duplicate is ignored
	Files    map[string][]byte `cbor:"3,keyasint,omitempty"`
	Added    []InstanceSpec    `cbor:"4,keyasint,omitempty"`
	Retry    []string          `cbor:"5,keyasint,omitempty"` // instances that stay but failed: planned again
	Gone     []string          `cbor:"6,keyasint,omitempty"`
	Reserve  []Reservation     `cbor:"7,keyasint,omitempty"`
	Release  []string          `cbor:"8,keyasint,omitempty"` // reservation keys
	Counters map[string]int    `cbor:"9,keyasint,omitempty"`
	Order    []Order           `cbor:"10,keyasint,omitempty"`
	Packages map[string]string `cbor:"11,keyasint,omitempty"` // service -> tree id
	// Policies are the changed policies, by service. One that is not Managed deletes the service's policy.
	Policies  map[string]StatePolicy `cbor:"12,keyasint,omitempty"`
	Returns   []Return               `cbor:"13,keyasint,omitempty"`
	Halts     []Halt                 `cbor:"14,keyasint,omitempty"`
	Demands   []Demand               `cbor:"15,keyasint,omitempty"`
	StopRules []StopRule             `cbor:"16,keyasint,omitempty"` // since Version 4
	Schemas   map[string]Schema      `cbor:"30,keyasint,omitempty"` // see Intent
	// Rewires count since Version 9.
	Rewires []Rewire `cbor:"50,keyasint,omitempty" json:",omitempty"`
	// Reloads count since Version 13.
	Reloads []Reload `cbor:"60,keyasint,omitempty" json:",omitempty"`
	// Secrets are set with the generation, on trial. Since Version 15.
	Secrets []SetSecret `cbor:"70,keyasint,omitempty" json:",omitempty"`
	// Images are those of the new intent's Source. Since Version 22.
	Images map[string]ImageVersion `cbor:"71,keyasint,omitempty" json:",omitempty"`
	// Saved is that of the generation. Since Version 26.
	Saved map[string]SavedData `cbor:"100,keyasint,omitempty" json:",omitempty"`
	// Recovered counts only in a generation of KindRecover.
	Recovered []RecoveredState `cbor:"31,keyasint,omitempty" json:",omitempty"`
	// If any part has IngressChanges, the Ingresses of all parts replace those of the system. Since Version 9.
	Ingresses      []Ingress       `cbor:"40,keyasint,omitempty" json:",omitempty"`
	IngressChanges []IngressChange `cbor:"41,keyasint,omitempty" json:",omitempty"`
}

// Halt stops an instance that stays in the generation, or starts it again, in the name of the generation's author.
type Halt struct {
	Instance string `cbor:"1,keyasint"`
	On       bool   `cbor:"2,keyasint"`
}

// Order changes the After list of an existing instance. That list is not part of the key, so the instance does not restart.
type Order struct {
	Instance string   `cbor:"1,keyasint"`
	After    []string `cbor:"2,keyasint"`
	// StartIfUnready replaces that list of the instance. Since Version 24.
	StartIfUnready []string `cbor:"68,keyasint,omitempty" json:",omitempty"`
}

// Commit makes the begun generation the newest one.
type Commit struct {
	Proposal string `cbor:"1,keyasint"`
	Parts    int    `cbor:"2,keyasint"` // how many it must have
}

// Claims is a node's request to move instances to new phases, before it acts. Each claim is accepted only if its gate holds.
type Claims struct {
	Node  string    `cbor:"1,keyasint"`
	Epoch uint64    `cbor:"2,keyasint"`
	Items []Claim   `cbor:"3,keyasint"`
	At    time.Time `cbor:"4,keyasint"`
}

// Claim is the claim for one instance.
type Claim struct {
	Instance   string `cbor:"1,keyasint"`
	Phase      Phase  `cbor:"2,keyasint"` // Starting, Stopping, Saving or Restoring
	Generation uint64 `cbor:"3,keyasint"` // newest that the claimant saw
	// Run is the scheduled time of the run that this start is for; zero for other claims.
	Run time.Time `cbor:"4,keyasint,omitzero"`
}

// Reports has the outcomes of a node's steps. They are accepted even if there is a newer generation by now.
type Reports struct {
	Node  string    `cbor:"1,keyasint"`
	Epoch uint64    `cbor:"2,keyasint"`
	Items []Report  `cbor:"3,keyasint"`
	At    time.Time `cbor:"4,keyasint"`
}

// Report is the report about one instance.
type Report struct {
	Instance string `cbor:"1,keyasint"`
	Phase    Phase  `cbor:"2,keyasint"` // Prepared, Active, Proven, Stopped, Failed, Called or Sleeping
	Claim    uint64 `cbor:"3,keyasint"` // the claim that it answers; 0 for Prepared and its failure
	Reason   string `cbor:"4,keyasint"`
	Attempts int    `cbor:"5,keyasint"`
	Output   string `cbor:"6,keyasint"` // at most MaxOutput bytes
	// Snapshot is the snapshot that was saved. After a restore it has the ID of the snapshot that was loaded.
	Snapshot *Snapshot `cbor:"7,keyasint,omitempty"`
	// Alone says that the prepared instance cannot start before the instance that it replaces has stopped.
	Alone bool `cbor:"8,keyasint,omitempty"`
	// ExitCode is the exit code of a manual run that failed.
	ExitCode int `cbor:"9,keyasint,omitempty"`
	// Unloadable says that the restore of a take-over failed each time, and that the node found no cause but the snapshot.
	Unloadable bool `cbor:"10,keyasint,omitempty"`
	// Switchover stands in a report of Saved for the snapshot: it is the node of SwitchoverTo. Since Version 10.
	Switchover string `cbor:"11,keyasint,omitempty"`
	// Unsaved stands in a report of Saved for the snapshot, if MayEndUnsaved. Since Version 21.
	Unsaved bool `cbor:"72,keyasint,omitempty" json:",omitempty"`
	// RemoteFailed says that a restore could not read its snapshot from a remote. Since Version 17.
	RemoteFailed bool `cbor:"12,keyasint,omitempty" json:",omitempty"`
	// Generation is the Reloading.Generation that a report of Reloaded answers. Since Version 13.
	Generation uint64 `cbor:"60,keyasint,omitempty" json:",omitempty"`
	// Exit says how the program has ended, in a report of Finished, Active or Stopped, or of a job that has Failed. Since Version 25.
	Exit *Exit `cbor:"80,keyasint,omitempty" json:",omitempty"`
	// KilledBy names the person whose signal has ended the program. The instance then counts as stopped by that person. Since Version 25.
	KilledBy string `cbor:"81,keyasint,omitempty" json:",omitempty"`
	// AwaitsOwnFiles says that a prepared instance needs files from its old node, and HasOwnFiles that it has got them: see OwnFiles. Since Version 26.
	AwaitsOwnFiles bool `cbor:"130,keyasint,omitempty" json:",omitempty"`
	HasOwnFiles    bool `cbor:"131,keyasint,omitempty" json:",omitempty"`
}

// Finish gives an intent its outcome.
type Finish struct {
	System     string  `cbor:"1,keyasint"`
	Intent     uint64  `cbor:"2,keyasint"`
	Generation uint64  `cbor:"3,keyasint"` // the newest that the leader saw; refused if there is a newer one
	Outcome    Outcome `cbor:"4,keyasint"` // Settled or Stuck
	Reason     string  `cbor:"5,keyasint"`
	// Next is the time of the next retry of a stuck intent, for display.
	Next time.Time `cbor:"6,keyasint,omitzero"`
}

// Retry plans failed instances again. The leader uses it where it cannot roll back, such as during an automatic rollback.
type Retry struct {
	System     string   `cbor:"1,keyasint"`
	Generation uint64   `cbor:"2,keyasint"`
	Instances  []string `cbor:"3,keyasint"`
}

// Abort asks the leader to roll the running intent back.
type Abort struct {
	Proposal string `cbor:"1,keyasint"`
	System   string `cbor:"2,keyasint"`
	By       string `cbor:"3,keyasint"`
}

// RecordBuild stores a build's output unless one is known.
type RecordBuild struct {
	Build   BuildRecord `cbor:"1,keyasint"`
	Replace bool        `cbor:"2,keyasint"` // --rebuild
}

// Upgrade raises the version of State, once every member's binary understands it. There is no way back.
type Upgrade struct {
	Version int `cbor:"1,keyasint"`
	// Without has the ids of the dead members that the upgrade does not wait for. If one comes back with its old release, it cannot decode
	// this field, and stops applying the log. Otherwise it would refuse the upgrade, and go on with a different State.
	Without []string `cbor:"2,keyasint,omitempty"`
}

func (Init) command()          {}
func (Admit) command()         {}
func (CreateToken) command()   {}
func (RevokeToken) command()   {}
func (UpdateNode) command()    {}
func (MarkDown) command()      {}
func (MarkUp) command()        {}
func (RemoveNode) command()    {}
func (SealCA) command()        {}
func (Begin) command()         {}
func (Part) command()          {}
func (Commit) command()        {}
func (Claims) command()        {}
func (Reports) command()       {}
func (Finish) command()        {}
func (Retry) command()         {}
func (Abort) command()         {}
func (RecordBuild) command()   {}
func (TakeSnapshot) command()  {}
func (HoldSnapshots) command() {}
func (DropSnapshots) command() {}
func (GiveUpState) command()   {}
func (DrainNode) command()     {}
func (Fence) command()         {}
func (TakeOver) command()      {}
func (Leave) command()         {}
func (Rejoin) command()        {}
func (Upgrade) command()       {}

// TakeSnapshot adds a snapshot to the catalogue. If nothing has changed since the newest snapshot, it updates that one instead.
type TakeSnapshot struct {
	Snapshot Snapshot `cbor:"1,keyasint"`
	Epoch    uint64   `cbor:"2,keyasint"` // of the node that took it
	Foreign  bool     `cbor:"3,keyasint"` // imported: the node need not have custody
}

// HoldSnapshots says that a node holds snapshots, or has lost them.
type HoldSnapshots struct {
	Node  string         `cbor:"1,keyasint"`
	Items []HeldSnapshot `cbor:"2,keyasint"`
}

// HeldSnapshot is one item of HoldSnapshots.
type HeldSnapshot struct {
	Key  string `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
	Lost bool   `cbor:"3,keyasint"`
}

// DropSnapshots removes snapshots from the catalogue. Some always stay: the newest, the last proven or checked one, and
// those that a custody refers to.
type DropSnapshots struct {
	Keys []string `cbor:"1,keyasint"`
	// Undeployed allows dropping even the last snapshot of a service that is not deployed and whose state has no custody.
	Undeployed bool `cbor:"2,keyasint,omitempty"`
}

// GiveUpState ends the custody of the state of a service that is not deployed, before its node deletes it.
type GiveUpState struct {
	System    string `cbor:"1,keyasint"`
	Service   string `cbor:"2,keyasint"`
	Container string `cbor:"3,keyasint"`
	Node      string `cbor:"4,keyasint"` // id of the node that has the state
	Epoch     uint64 `cbor:"5,keyasint"` // of the node
	// ToSnapshot is the ID of the last snapshot, if that gets custody because the node leaves. Since Version 22.
	ToSnapshot string `cbor:"6,keyasint,omitempty"`
}
