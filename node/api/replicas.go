package api

import (
	"context"
	"net/http"
	"time"
)

// RolePrimary is the Role of the instance that takes the writes of a server.
const RolePrimary = "primary"

// Kinds of Event.
const (
	EventPromotion = "promotion" // a replica has become the primary
	EventReplica   = "replica"   // a replica was added or removed, or is now in or out of sync
)

// Replica is a standby of a database server, or the secondary copy of a mirrored disk. Unlike an Instance, it is added or removed without a new
// generation.
type Replica struct {
	System    string    `json:"system"`
	Service   string    `json:"service"`
	Node      string    `json:"node"`   // node name
	Status    string    `json:"status"` // async|catching-up|sync; a sync replica has every acknowledged commit
	Condition Condition `json:"condition"`
	Reason    string    `json:"reason,omitempty"` // why the replica is not ready
	Port      int       `json:"port,omitempty"`   // has the same access restrictions as the primary's port
	// Lag is absent if the replica does not stream, or the primary's node did not answer.
	Lag *ReplicaLag `json:"lag,omitempty"`
	// Mirror is set if this is the replica of a mirrored disk.
	Mirror bool `json:"mirror,omitempty"`
	// PercentCopied is present while a mirror's replica is doing its first copy, or is catching up.
	PercentCopied *int `json:"percent_copied,omitempty"`
	// Compared is when the two copies of a mirror were last compared; absent if they never were.
	Compared time.Time `json:"compared,omitzero"`
	// PercentCompared is present while the two copies of a mirror are being compared. The replica stays in sync meanwhile.
	PercentCompared *int `json:"percent_compared,omitempty"`
}

// MirrorDisk is the disk with the mirrored data of a system.
type MirrorDisk struct {
	Size int64 `json:"size"`           // size in bytes on each of the two nodes
	Used int64 `json:"used,omitempty"` // bytes in use; absent until measured
	Held bool  `json:"held,omitempty"` // writes are blocked, waiting for the replica
}

// ReplicaLag says how far a replica is behind its primary.
type ReplicaLag struct {
	Bytes   int64   `json:"bytes"` // bytes of WAL, or of a mirrored disk, that the replica lacks
	Seconds float64 `json:"seconds"`
}

// Promotion names the replica that takes the place of a lost primary.
type Promotion struct {
	Node string `json:"node"` // node name
	// Unproven is set if the replica may lack commits: it is Lagging, or the cluster was rebuilt since it was last known to be in sync.
	Unproven bool `json:"unproven,omitempty"`
	// Lagging is set if the primary's commits did not wait for this replica.
	Lagging bool `json:"lagging,omitempty"`
	// Mirror is set if the replica belongs to a mirrored disk.
	Mirror bool `json:"mirror,omitempty"`
	// Unconfirmed is set if this copy of a mirror has been down since it was last known to be in sync.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// Loss tells the user which writes the promotion may lose.
func (p Promotion) Loss() string {
	noun := "commit"
	if p.Mirror {
		noun = "write"
	}
	if p.Lagging {
		return "it may lack the newest " + noun + "s"
	}
	if p.Unproven {
		return "it may lack " + noun + "s, if it fell behind just before the cluster was rebuilt"
	}
	if p.Unconfirmed {
		return "it may lack the last writes that the old primary accepted before it went down"
	}
	return "no acknowledged " + noun + " is lost"
}

// Kinds of event that report how a node created its replica.
const (
	EventClone  = "clone"  // the replica was cloned from a base backup
	EventRewind = "rewind" // the replica was rewound from data that had diverged from the primary
)

// PromoteRequest is the body of POST /v1/promote.
type PromoteRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`      // a database server, or one of its databases
	To      string `json:"to,omitempty"` // node name; if empty, the node with the best copy
	// AcceptLoss allows a copy that may lack acknowledged commits. Set it if the plan's Promotion is Unproven.
	AcceptLoss bool   `json:"accept_loss,omitempty"`
	Force      bool   `json:"force,omitempty"` // see RestoreRequest
	By         string `json:"by,omitempty"`    // see DeployRequest
}

// Promoted is the answer of POST /v1/promote. It is sent once the new primary is serving.
type Promoted struct {
	Service   string    `json:"service"` // name of the database server
	From      string    `json:"from"`    // name of the former primary's node
	Promotion Promotion `json:"promotion"`
	MayRunOn  string    `json:"may_run_on,omitempty"` // see Restored
}

// PlanPromote returns what Promote would do, or the error with which it would be refused.
func (c *Client) PlanPromote(ctx context.Context, req PromoteRequest) (ActionPlan, error) {
	return call[ActionPlan](ctx, c, changeTimeout, http.MethodPost, "/v1/promote/plan", req)
}

// Promote makes a replica the primary of a database server or mirror.
func (c *Client) Promote(ctx context.Context, req PromoteRequest) (Promoted, error) {
	return call[Promoted](ctx, c, stateTimeout, http.MethodPost, "/v1/promote", req)
}
