package rpc

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A call whose types this package cannot import is declared beside them. Those that only package server makes are in
// its calls.go.

// The log and membership.
var (
	// Forward sends the leader a log entry. raftfsm repeats it under its request id, and has access.Vet judge it.
	Forward = Call[[]byte, []byte]{Pattern: "POST /raft/forward", From: Concerned, Idempotent: true}
	// ReadIndex asks the leader for its read index.
	ReadIndex = Call[None, uint64]{Pattern: "GET /raft/index", From: Members, Idempotent: true}
	// Announce has another node propose the caller's own record. Only earlier releases call it.
	Announce = Call[state.UpdateNode, None]{Pattern: "POST /announce", From: Concerned, Idempotent: true, CBOR: true}
	// Lease asks the leader to renew the caller's lease in an epoch.
	Lease = Call[uint64, None]{Pattern: "POST /lease", From: Concerned, Idempotent: true}
	// Reach has a witness probe a node that the leader does not hear.
	Reach = Call[Text, None]{Pattern: "POST /reach", From: Managers, Idempotent: true}
	// Sign asks the leader for a certificate for a member's key.
	Sign = Call[[]byte, []byte]{Pattern: "POST /sign", From: Members, Idempotent: true}
	// GossipKeys asks for the keys of gossip.
	GossipKeys = Call[None, [][]byte]{Pattern: "GET /gossip", From: Members, Idempotent: true, CBOR: true}
	// Journal asks for the newest State that a node knows to be committed.
	Journal = Call[None, Stream]{Pattern: "GET /journal", From: Members, Idempotent: true, Bulk: true}
	// Tail asks a raft server without a leader for the State that its log leads to.
	Tail = Call[None, Stream]{Pattern: "GET /tail", From: Members, Idempotent: true, Bulk: true}
)

// Packages and snapshots.
var (
	// Hold has a node fetch and keep trees, one id per line.
	Hold = Call[Text, None]{Pattern: "POST /hold", From: Managers, Idempotent: true}
	// Transfers asks what a node is fetching.
	Transfers = Call[None, []api.Transfer]{Pattern: "GET /transfers", From: Members, Idempotent: true}
	// Objects asks for the frames of objects, one id per line.
	Objects = Call[Text, Stream]{Pattern: "POST /objects", From: Concerned, Idempotent: true, Bulk: true}
	// Deltas asks for objects as differences from those that the caller has: see snapshotstore.AppendWants.
	Deltas = Call[[]byte, Stream]{Pattern: "POST /deltas", From: Concerned, Idempotent: true, Bulk: true}
	// PushState sends the frames of the component in the parameter "of" to the node that it moves to.
	PushState = Call[Stream, None]{Pattern: "POST /state", From: Concerned, Bulk: true}
	// Build runs a build, and answers with lines of api.BuildEvent.
	Build = Call[api.BuildRequest, Stream]{Pattern: "POST /v1/builds", From: AsRoute}
)

// Between the nodes of a service.
var (
	// Ahead has the custodian of a component take a snapshot ahead of a generation.
	Ahead = Call[AheadRequest, None]{Pattern: "POST /ahead", From: Users, Idempotent: true}
	// Lock returns when an instance may be replaced.
	Lock = Call[LockRequest, None]{Pattern: "POST /lock", From: Holders, Idempotent: true}
	// Visit has a node ask one of its instances as the ingress would.
	Visit = Call[VisitRequest, health.Answer]{Pattern: "POST /visit", From: Holders, Idempotent: true, Timeout: 10 * time.Second}
	// Progress asks whether a node works on data for a service that is starting.
	Progress = Call[ProgressRequest, ProgressAnswer]{Pattern: "POST /progress", From: Holders, Idempotent: true, Timeout: 30 * time.Second}
	// Warm asks for a copy of the state of a running service.
	Warm = Call[WarmRequest, WarmCopy]{Pattern: "POST /warm", From: Holders}
	// Logins has the node of a database make the logins that State lists.
	Logins = Call[LoginsRequest, None]{Pattern: "POST /logins", From: Members, Idempotent: true}
	// Promise asks a node not to promote its replica of a component for the time of a lease. The primary's node calls it.
	Promise = Call[Text, None]{Pattern: "POST /promise", From: Concerned, Idempotent: true}
)

// AheadRequest names a component, and the generation that endangers it.
type AheadRequest struct {
	System     string `json:"system"`
	Service    string `json:"service"`
	Container  string `json:"container"`
	Generation uint64 `json:"generation"`
}

// LockRequest names an instance.
type LockRequest struct {
	System   string `json:"system"`
	Service  string `json:"service"`
	Instance string `json:"instance"`
}

// VisitRequest names a published port of an instance. Without Request the visit only connects.
type VisitRequest struct {
	System   string `json:"system"`
	Service  string `json:"service"`
	Instance string `json:"instance"`
	Port     string `json:"port"`
	Request  bool   `json:"request,omitempty"`
}

// ProgressRequest is about the other services of a system that are starting too, or listen on one of Ports.
type ProgressRequest struct {
	System  string        `json:"system"`
	Service string        `json:"service"`
	Ports   []int         `json:"ports,omitempty"` // to which Service has connections
	Within  time.Duration `json:"within_ns"`
}

func (q ProgressRequest) service() (system, service string) { return q.System, q.Service }

// ProgressAnswer names one whose data have changed within that time, if there is any.
type ProgressAnswer struct {
	Service string        `json:"service,omitempty"`
	Idle    time.Duration `json:"idle_ns,omitempty"` // since the change
}

// WarmRequest is a system, a service and a container.
type WarmRequest [3]string

// WarmCopy is a snapshot of a state that may be changing.
type WarmCopy struct {
	ID    string `json:"id"`
	Fresh uint64 `json:"fresh"` // bytes that the store of its node did not have
	Size  int64  `json:"size"`  // bytes that it takes on a disk

	Encrypted bool   `json:"encrypted,omitempty"`
	Remote    string `json:"remote,omitempty"` // that has it in place of the node
}

// LoginsRequest names the instance of a database.
type LoginsRequest struct {
	Instance string `json:"instance"`
}

// aboutService is the request of a call from Holders or Users.
type aboutService interface {
	service() (system, service string)
}

func (q AheadRequest) service() (system, service string) { return q.System, q.Service }
func (q LockRequest) service() (system, service string)  { return q.System, q.Service }
func (q VisitRequest) service() (system, service string) { return q.System, q.Service }
func (q WarmRequest) service() (system, service string)  { return q[0], q[1] }
