package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// WhatIfRequest is the body of POST /v1/whatif: what would happen if these nodes were down or drained?
type WhatIfRequest struct {
	Nodes   []string `json:"nodes"` // names
	Drained bool     `json:"drained,omitempty"`
}

// DrainedReplica is a replica of a database server on a node that is drained.
type DrainedReplica struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Stays   bool   `json:"stays,omitempty"` // it cannot be replaced now, so a drain does not wait for it
	Message string `json:"message" text:"message"`
}

// DrainRequest is the body of POST /v1/drain.
type DrainRequest struct {
	Node string `json:"node"` // name
	Undo bool   `json:"undo,omitempty"`
}

// Node names a member.
type Node struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// RemoveRequest is the body of POST /v1/remove.
type RemoveRequest struct {
	Node   string `json:"node"` // name
	DryRun bool   `json:"dry_run,omitempty"`
	// Planned is the answer to a dry run. If it is set, a removal that would lose more is refused.
	Planned *Removal `json:"planned,omitempty"`
}

// Removal is the answer of POST /v1/remove.
type Removal struct {
	Node   string         `json:"node"`
	Up     bool           `json:"up"`     // the node is up, and gets disconnected
	States []RemovedState `json:"states"` // that it has
	// Secrets lists the secrets that the node could read, as SYSTEM/NAME. They should be changed.
	Secrets []string `json:"secrets"`
	// Data lists the services whose data the node could read, as SYSTEM/SERVICE: its own, and those of replicas and copies.
	Data []string `json:"data,omitempty"`
	// Certificates lists the hosts whose keys the node could read. They should be renewed.
	Certificates []string `json:"certificates,omitempty"`
	// RecoveryKey says that the recovery key has been on the node, and so is replaced.
	RecoveryKey bool `json:"recovery_key,omitempty"`
	// Remotes names the remotes whose logins the node could read. They should be replaced.
	Remotes []string `json:"remotes,omitempty"`
	// APITokens names the API tokens that are revoked, because the node may have seen them.
	APITokens []string `json:"api_tokens,omitempty"`
	// Lost lists the copies whose data no other node or remote within reach had, at the time At.
	Lost []DataCopy `json:"lost,omitempty"`
	At   time.Time  `json:"at,omitzero"`
	// Unasked lists the systems whose newest data another node has taken out of reach. This one is down, and may have old copies of them.
	Unasked []string `json:"unasked,omitempty"`
}

// RemovedState is a state that was on a removed node, and the snapshot from which it goes on.
type RemovedState struct {
	System     string     `json:"system"`
	Service    string     `json:"service"`
	Label      string     `json:"label,omitempty" text:"label"` // as in Instance
	Generation uint64     `json:"generation"`                   // 0: nobody else has a snapshot, the state is lost with the node
	At         *time.Time `json:"at"`
	// Promotion is set if a replica goes on. Generation is then 0, although the state is not lost.
	Promotion *Promotion `json:"promotion,omitempty"`
	// Server names the service with whose data those of this database go on. The fields above are then the server's.
	Server string `json:"server,omitempty"`
	// Remote has the snapshot, if no node does. DownNode is the node that has it, if that is down.
	Remote   string `json:"remote,omitempty"`
	DownNode string `json:"down_node,omitempty"`
	// Waits says that the service does not go on before a restore.
	Waits bool `json:"waits,omitempty"`
}

// WhatIf returns one plan for each system: what would happen if nodes were down or drained.
func (c *Client) WhatIf(ctx context.Context, req WhatIfRequest) ([]Plan, error) {
	return call[[]Plan](ctx, c, queryTimeout, http.MethodPost, "/v1/whatif", req)
}

// Drain moves all services off a node. With req.Undo it ends the drain.
func (c *Client) Drain(ctx context.Context, req DrainRequest) (Node, error) {
	return call[Node](ctx, c, changeTimeout, http.MethodPost, "/v1/drain", req)
}

// Leave takes an empty node out of the cluster, until its agent is started with --rejoin. If something is still there,
// the error has CodeConflict and names it.
func (c *Client) Leave(ctx context.Context, node string) (Node, error) {
	return call[Node](ctx, c, changeTimeout, http.MethodPost, "/v1/leave", DrainRequest{Node: node})
}

// ReconstructRequest is the body of POST /v1/reconstruct.
type ReconstructRequest struct {
	Digest string `json:"digest"`         // of the journal that was shown; "" only shows
	From   string `json:"from,omitempty"` // node with whose journal to go on; "": the newest
	// RecoveryKey is the text of its file. It is needed where no manager is left.
	RecoveryKey string `json:"recovery_key,omitempty"`
}

// Reconstruction is the answer of POST /v1/reconstruct: what each node has, and the State to rebuild the cluster from.
type Reconstruction struct {
	From    string         `json:"from"`  // the node with the newest journal
	Index   uint64         `json:"index"` // entry up to which that goes
	Digest  string         `json:"digest"`
	Nodes   []SurveyedNode `json:"nodes"`
	Missing []string       `json:"missing"` // members that did not answer
	// Later names a node that has seen a newer cluster epoch than every State that was found: the newest State would be
	// lost. "" if there is none.
	Later string `json:"later,omitempty"`
	// Closed lists the secrets, as SYSTEM/NAME, that only the nodes using them can still read. This happens if no
	// manager is left and no recovery key was given.
	Closed []string `json:"closed,omitempty"`
	// ClosedStates lists the services, as SYSTEM/NAME, whose existing snapshots only their holders can still read, for
	// the same reason.
	ClosedStates []string `json:"closed_states,omitempty"`
}

// SurveyedNode describes what one node has.
type SurveyedNode struct {
	Name        string            `json:"name"`
	Voter       bool              `json:"voter"` // according to the chosen log
	Term        uint64            `json:"term"`  // of the last entry of its raft log
	Last        uint64            `json:"last"`  // index of that; 0: it has no log
	Index       uint64            `json:"index"` // entry up to which it knows what is committed; 0: it has no journal
	Generations map[string]uint64 `json:"generations"`
	Chosen      bool              `json:"chosen"`
	Conflict    bool              `json:"conflict,omitempty"` // it knows another State than the chosen one at the same entry
	Error       string            `json:"error,omitempty"`
}

// Reconstruct rebuilds a cluster whose raft logs are all lost, from the newest journal.
func (c *Client) Reconstruct(ctx context.Context, req ReconstructRequest) (Reconstruction, error) {
	return call[Reconstruction](ctx, c, changeTimeout, http.MethodPost, "/v1/reconstruct", req)
}

// RecoverRequest is the body of POST /v1/recover.
type RecoverRequest struct {
	Digest      string `json:"digest"`                 // of the State that was shown; "" only shows
	RecoveryKey string `json:"recovery_key,omitempty"` // as in ReconstructRequest
}

// Recovery is the answer of POST /v1/recover: what each node has, and the State to rebuild the cluster from.
type Recovery struct {
	Reconstruction
	Log    bool     `json:"log"`    // the State comes from a raft log; else from a node whose committed State is newer
	Voters []string `json:"voters"` // by that log
	Silent []string `json:"silent"` // voters that do not answer, or have no log any more
	Newest []Newest `json:"newest"` // deployments, by system
}

// Newest is the newest deployment of a system.
type Newest struct {
	System     string    `json:"system"`
	Generation uint64    `json:"generation"`
	At         time.Time `json:"at"`
}

// Recover lets a cluster that lost the majority of its voters go on from the best log that is left.
func (c *Client) Recover(ctx context.Context, req RecoverRequest) (Recovery, error) {
	return call[Recovery](ctx, c, changeTimeout, http.MethodPost, "/v1/recover", req)
}

// Remove removes a node from the cluster permanently, and revokes its keys.
func (c *Client) Remove(ctx context.Context, req RemoveRequest) (Removal, error) {
	return call[Removal](ctx, c, changeTimeout, http.MethodPost, "/v1/remove", req)
}

// InventoryNode is a row of GET /v1/infrastructure?system=NAME: what is known of a member, from itself and from the
// newest model of the system.
type InventoryNode struct {
	Name       string                       `json:"name"`
	Address    string                       `json:"address"` // host at which its services are reached
	Status     string                       `json:"status"`  // as in Member
	Attributes map[string]string            `json:"attributes"`
	Containers map[string]map[string]string `json:"containers"` // by container: its settings
	// Provenance says where each attribute, and each setting as CONTAINER.SETTING, comes from: announced|generator|model.
	Provenance map[string]string `json:"provenance"`
}

// Infrastructure lists what is known of the members.
func (c *Client) Infrastructure(ctx context.Context, system string) ([]InventoryNode, error) {
	return call[[]InventoryNode](ctx, c, queryTimeout, http.MethodGet, "/v1/infrastructure?"+url.Values{"system": {system}}.Encode(), nil)
}

// Drain says how far the drain of a node has come. A node stays drained while it is off, and after it has returned.
type Drain struct {
	SafeToReboot bool   `json:"safe_to_reboot"` // the node is up, and neither a service nor the cluster's quorum depends on it
	Message      string `json:"message" text:"message"`
}

// FailedDrain says why the cluster has undone the drain of a node. The next drain of that node, or its undo, ends the record.
type FailedDrain struct {
	Node   string `json:"node"`
	Reason string `json:"reason" text:"message"`
}

// Manager says where another manager can be asked, in case the answering node fails or loses its leader.
type Manager struct {
	Node      string `json:"node"` // name
	Host      string `json:"host"`
	Dashboard string `json:"dashboard,omitempty"` // URL; absent unless the node serves HTTPS to other machines
}
