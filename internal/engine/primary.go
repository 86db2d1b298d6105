package engine

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Role is what the data on a node were used for last.
type Role int

// The roles. Data are Promoting from the start of a promotion until the primary has answered.
const (
	NoData Role = iota
	Primary
	Replica
	Promoting
)

// Position is a place in the WAL, in bytes. 0 = none.
type Position uint64

// Member is this node's part of a replicated server, in either role. It needs no settings and no secrets, so it works without a quorum.
type Member interface {
	Data
	Role() (Role, error)
	// Inspect reads how far the data go. It fails if no server could start on them.
	Inspect(context.Context) (state.ServerCopy, error)
	// Vitals looks whether a primary could commit. It may take ten seconds if the server hangs.
	Vitals(context.Context) state.Vitals
	// ClearStale removes the locks and sockets of a server that was killed.
	ClearStale() error
	// Senders opens a session, if a server runs in that role. Else the error is ErrNotRunning.
	Senders(context.Context, Role) (Senders, error)

	// WriteCommitRule durably stores a rule, unless the stored one is newer.
	WriteCommitRule(state.CommitRule) (changed bool, err error)
	// Reread has the server read its configuration and its rule, if it runs.
	Reread() error
	// Barrier returns a new position, behind which every commit waits as the rule says. It fails unless that is the stored one.
	Barrier(context.Context, state.CommitRule) (Position, error)
	// Altered names a file in which a client may have overridden the rule; "" if there is none.
	Altered() string

	// CheckpointAt has the standby replay up to the result of Senders.Checkpoint, and write one too.
	CheckpointAt(context.Context, Position) error
	// AwaitShutdown returns nil once the standby has the record that Server.Shutdown named. It ends queries that delay that.
	AwaitShutdown(context.Context, Position) error
}

// Senders is a session with a primary, or with a standby that is about to become one. It is not safe for concurrent use.
type Senders interface {
	// Admit lets a node stream, and keeps WAL for it.
	Admit(ctx context.Context, node string) (Offer, error)
	// Dismiss undoes that for all nodes but those that named returns. No Admit runs meanwhile.
	Dismiss(ctx context.Context, named func() []string) error
	// Disconnect ends the sessions of a node that are older than age.
	Disconnect(ctx context.Context, node string, age time.Duration) error
	// Reserve has a standby keep WAL for nodes, until Unreserve.
	Reserve(ctx context.Context, nodes ...string) error
	Unreserve(context.Context) error
	Sample(context.Context) (Sample, error)
	// Checkpoint writes one, and returns a position behind its record.
	Checkpoint(context.Context) (Position, error)
	// Size returns the bytes that a clone needs.
	Size(context.Context) (int64, error)
	Close()
}

// Offer is what a primary tells a replica, also one of another release. The node reads only Lineage.
type Offer struct {
	Lineage  string              `json:"lineage"`
	Major    int                 `json:"major"`
	Password string              `json:"password"`
	Timeline uint32              `json:"timeline"`
	Forks    map[uint32]Position `json:"forks"`  // where each earlier timeline was left
	Oldest   Position            `json:"oldest"` // of the WAL that it can send
	// Unchecked are the timelines that it has left after a crash, without knowing whether a replica had more of them.
	Unchecked []uint32 `json:"unchecked,omitempty"`
}

// Sender is the stream to one replica.
type Sender struct {
	Flushed, Replayed Position
	ReplayLag         time.Duration
}

// Sample is a primary's streams at one moment.
type Sample struct {
	Flushed Position          // by the primary
	Senders map[string]Sender // by node; of those that stream
}
