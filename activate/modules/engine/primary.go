package engine

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Role says whether the data on a node was last used as a primary or as a replica.
type Role int

// Values of Role. The role is Promoting from the start of a replica's promotion until the new primary has answered.
const (
	NoData Role = iota
	Primary
	Replica
	Promoting
)

// Position is a byte offset in the write-ahead log (WAL). 0 means none.
type Position uint64

// Member is this node's copy of a replicated server, as primary or replica. It needs no settings or secrets, so it works without a quorum.
type Member interface {
	Data
	Role() (Role, error)
	// Inspect reports the timeline and WAL position at which the data ends. It fails if no server could start on the data.
	Inspect(context.Context) (state.ServerCopy, error)
	// Vitals checks whether a primary is able to commit. It may take ten seconds if the server hangs.
	Vitals(context.Context) state.Vitals
	// ClearStale removes the locks and sockets of a server that was killed.
	ClearStale() error
	// Senders opens a database session for managing replication. It returns ErrNotRunning unless a server runs in the given role.
	Senders(context.Context, Role) (Senders, error)

	// WriteCommitRule durably stores which replicas commits must wait for, unless the stored rule is newer.
	WriteCommitRule(state.CommitRule) (changed bool, err error)
	// Reread makes a running database server reload its configuration, including which replicas commits must wait for.
	Reread() error
	// Barrier returns a new WAL position after which every commit waits for the rule's replicas. It fails unless the given rule is the stored one.
	Barrier(context.Context, state.CommitRule) (Position, error)
	// Altered returns the name of a configuration file in which a client may have overridden synchronous replication, or "" if there is none.
	Altered() string

	// CheckpointAt waits until the standby has replayed up to a position from Senders.Checkpoint, and then makes the standby write a checkpoint too.
	CheckpointAt(context.Context, Position) error
	// AwaitShutdown waits until the standby has replayed the record that Server.Shutdown returned. It terminates queries that delay the replay.
	AwaitShutdown(context.Context, Position) error
}

// Senders is a session for managing replication on a primary, or on a standby about to be promoted. It is not safe for concurrent use.
type Senders interface {
	// Admit allows a node's replica to stream WAL from this server, and makes the server keep the WAL that the replica needs.
	Admit(ctx context.Context, node string) (Offer, error)
	// Dismiss revokes the right to stream WAL from all nodes except those that the callback returns. No Admit call runs in the meantime.
	Dismiss(ctx context.Context, named func() []string) error
	// Disconnect ends a replica node's database sessions that are older than age.
	Disconnect(ctx context.Context, node string, age time.Duration) error
	// Reserve makes a standby keep WAL for the given nodes, until Unreserve is called.
	Reserve(ctx context.Context, nodes ...string) error
	Unreserve(context.Context) error
	Sample(context.Context) (Sample, error)
	// Checkpoint writes a checkpoint, and returns a WAL position just after the start of its record.
	Checkpoint(context.Context) (Position, error)
	// Size returns how many bytes a clone of the data needs.
	Size(context.Context) (int64, error)
	Close()
}

// Offer holds the login and WAL history that a primary sends to a replica, which may run another release. Nodes read only Lineage themselves.
type Offer struct {
	Lineage  string              `json:"lineage"`
	Major    int                 `json:"major"`
	Password string              `json:"password"`
	Timeline uint32              `json:"timeline"`
	Forks    map[uint32]Position `json:"forks"`  // the position at which each earlier timeline ended
	Oldest   Position            `json:"oldest"` // the oldest WAL that the primary can still send
	// Unchecked lists the WAL timelines that the primary left after a crash, without knowing whether a replica had more WAL on those timelines.
	Unchecked []uint32 `json:"unchecked,omitempty"`
}

// Sender is the progress of the replication stream to one replica.
type Sender struct {
	Flushed, Replayed Position
	ReplayLag         time.Duration
}

// Sample is the progress of all of a primary's replication streams at one moment.
type Sample struct {
	Flushed Position          // WAL flushed by the primary itself
	Senders map[string]Sender // by node id; only replicas that are streaming
}
