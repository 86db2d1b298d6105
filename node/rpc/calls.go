package rpc

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A call whose types this package cannot import is declared next to those types. Calls that only package server makes are in server's calls.go.

// Calls about the Raft log and cluster membership.
var (
	// Forward proposes a log entry to the leader. raftfsm retries it under the same request id, and has access.Vet authorise it.
	Forward = Call[[]byte, []byte]{Pattern: "POST /raft/forward", From: Concerned, Idempotent: true}
	// ReadIndex asks the leader for its Raft read index.
	ReadIndex = Call[None, uint64]{Pattern: "GET /raft/index", From: Members, Idempotent: true}
	// Lease asks the leader to renew the caller's lease for running exclusive services. The request is the cluster's epoch.
	Lease = Call[uint64, None]{Pattern: "POST /lease", From: Concerned, Idempotent: true}
	// Reach asks another node to probe a node that the leader cannot reach.
	Reach = Call[Text, None]{Pattern: "POST /reach", From: Managers, Idempotent: true}
	// Sign asks the leader to issue a certificate for a member's key.
	Sign = Call[[]byte, []byte]{Pattern: "POST /sign", From: Members, Idempotent: true}
	// GossipKeys asks for the encryption keys of the gossip protocol.
	GossipKeys = Call[None, [][]byte]{Pattern: "GET /gossip", From: Members, Idempotent: true, CBOR: true}
	// Journal asks for the newest cluster State that a node knows to be committed.
	Journal = Call[None, Stream]{Pattern: "GET /journal", From: Members, Idempotent: true, Bulk: true}
	// Tail asks a raft server that has no leader for the State that results from applying its whole log.
	Tail = Call[None, Stream]{Pattern: "GET /tail", From: Members, Idempotent: true, Bulk: true}
)

// Calls about packages and snapshots.
var (
	// Hold asks a node to fetch and keep packages or snapshots. The request has one tree id per line.
	Hold = Call[Text, None]{Pattern: "POST /hold", From: Managers, Idempotent: true}
	// Transfers asks which downloads a node has in progress.
	Transfers = Call[None, []api.Transfer]{Pattern: "GET /transfers", From: Members, Idempotent: true}
	// Objects downloads objects from a node's store. The request has one object id per line.
	Objects = Call[Text, Stream]{Pattern: "POST /objects", From: Concerned, Idempotent: true, Bulk: true}
	// Deltas downloads objects as differences from objects that the caller already has; see snapshotstore.AppendWants.
	Deltas = Call[[]byte, Stream]{Pattern: "POST /deltas", From: Concerned, Idempotent: true, Bulk: true}
	// PushState uploads a service's data to the node that the service moves to. The query parameter "of" identifies the data.
	PushState = Call[Stream, None]{Pattern: "POST /state", From: Concerned, Bulk: true}
	// Build runs a build on a node, and streams one api.BuildEvent per line.
	Build = Call[api.BuildRequest, Stream]{Pattern: "POST /v1/builds", From: AsRoute}
)

// Calls between the nodes that run the same service.
var (
	// Ahead asks the node that owns a service's data to take a snapshot before a deployment changes it.
	Ahead = Call[AheadRequest, None]{Pattern: "POST /ahead", From: Users, Idempotent: true}
	// Lock blocks until the caller may replace an instance during an update.
	Lock = Call[LockRequest, None]{Pattern: "POST /lock", From: Holders, Idempotent: true}
	// Visit asks a node to probe one of its instances the way the ingress would.
	Visit = Call[VisitRequest, health.Answer]{Pattern: "POST /visit", From: Holders, Idempotent: true, Timeout: 10 * time.Second}
	// Progress asks whether a node is still changing data that a starting service may be waiting for.
	Progress = Call[ProgressRequest, ProgressAnswer]{Pattern: "POST /progress", From: Holders, Idempotent: true, Timeout: 30 * time.Second}
	// Warm asks for a preliminary copy of a running service's data, before the service moves.
	Warm = Call[WarmRequest, WarmCopy]{Pattern: "POST /warm", From: Holders}
	// Logins asks a database's node to create the database users that the cluster State lists.
	Logins = Call[LoginsRequest, None]{Pattern: "POST /logins", From: Members, Idempotent: true}
	// Promise asks a node not to promote its replica for the duration of a lease. The primary's node calls it.
	Promise = Call[Text, None]{Pattern: "POST /promise", From: Concerned, Idempotent: true}
)

// AheadRequest identifies a service's data, and the deployment generation that is about to change it.
type AheadRequest struct {
	System     string `json:"system"`
	Service    string `json:"service"`
	Container  string `json:"container"`
	Generation uint64 `json:"generation"`
}

// LockRequest identifies the instance that is about to be replaced.
type LockRequest struct {
	System   string `json:"system"`
	Service  string `json:"service"`
	Instance string `json:"instance"`
}

// VisitRequest identifies a published port of an instance. If Request is false, the probe only connects, and sends no HTTP request.
type VisitRequest struct {
	System   string `json:"system"`
	Service  string `json:"service"`
	Instance string `json:"instance"`
	Port     string `json:"port"`
	Request  bool   `json:"request,omitempty"`
}

// ProgressRequest asks about the other services of a system that are also starting, or that listen on one of Ports.
type ProgressRequest struct {
	System  string        `json:"system"`
	Service string        `json:"service"`
	Ports   []int         `json:"ports,omitempty"` // the ports to which Service has open connections
	Within  time.Duration `json:"within_ns"`
}

func (q ProgressRequest) service() (system, service string) { return q.System, q.Service }

// ProgressAnswer names a service whose data has changed within ProgressRequest.Within, if there is one.
type ProgressAnswer struct {
	Service string        `json:"service,omitempty"`
	Idle    time.Duration `json:"idle_ns,omitempty"` // time since the last change
}

// WarmRequest identifies a service's data by system, service and container.
type WarmRequest [3]string

// WarmCopy is a snapshot taken while the service was running, so it may be inconsistent.
type WarmCopy struct {
	ID    string `json:"id"`
	Fresh uint64 `json:"fresh"` // bytes that the snapshot added to its node's deduplicated storage
	Size  int64  `json:"size"`  // bytes that the data takes on a disk
	Files int64  `json:"files,omitempty"`
	// Failure says why there is no copy. Size and Files are then those of the data's directory.
	Failure string `json:"failure,omitempty"`

	Encrypted bool   `json:"encrypted,omitempty"`
	Remote    string `json:"remote,omitempty"` // the backup remote that has the snapshot instead of the node, if any
}

// LoginsRequest identifies a database instance.
type LoginsRequest struct {
	Instance string `json:"instance"`
}

// serviceScopedRequest names the service that a request is about. Requests of calls from Holders or Users must implement it.
type serviceScopedRequest interface {
	service() (system, service string)
}

func (q AheadRequest) service() (system, service string) { return q.System, q.Service }
func (q LockRequest) service() (system, service string)  { return q.System, q.Service }
func (q VisitRequest) service() (system, service string) { return q.System, q.Service }
func (q WarmRequest) service() (system, service string)  { return q[0], q[1] }
