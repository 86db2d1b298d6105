package engine

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Server extends Member with the operations that need an instance's settings and programs.
type Server interface {
	Member
	Follower
	Mender
	// Branch makes a stopped primary begin a new WAL timeline at its next start. unchecked is the timeline to list in Offer.Unchecked, or 0.
	Branch(unchecked uint32) error
	// Fork gives the data a new lineage ID derived from history, so that no other copy of the database is mistaken for a replica of this data.
	Fork(history string) error
	// ResetAltered empties the configuration file in which a client may have overridden synchronous replication (see Altered).
	ResetAltered() error
	// Shutdown returns the position of a stopped primary's last WAL record. It fails unless the shutdown was clean.
	Shutdown(context.Context) (Position, error)
}

// Follower runs a standby server on a replica's data. To promote the replica, call the module's Start.
type Follower interface {
	// CanFollow reports whether the installed programs match the data's version.
	CanFollow() bool
	// Accept stores the replication credentials that a primary sent. It fails if this node cannot replicate from it, as with another major version.
	Accept(Offer) error
	// Follow starts the standby server if needed, makes it stream from the upstream, and returns its port without waiting. If the standby has died,
	// the error is an *activate.ExitedError, and the next call restarts the standby.
	Follow(context.Context, Upstream) (port int, err error)
	// Replay queries the standby's replay status. It fails until recovery has reached a consistent state.
	Replay(context.Context) (Replay, error)
	// CheckPromotion fails if no primary could start on the data.
	CheckPromotion(context.Context) error
}

// Mender repairs a node's database files into a working replica. Each CommitRule argument comes from a cluster State in which another node is the
// primary; after the call, no older State can promote this node's data.
type Mender interface {
	// Diagnose decides how the local data must be repaired before it can replicate from the primary. It modifies only the Progress argument.
	Diagnose(context.Context, Offer, Symptoms, *Progress) Diagnosis
	// Release makes sure that no database server runs on the data files. Call it before Clone or Rewind.
	Release(context.Context, state.CommitRule) error
	Demote(state.CommitRule) error
	// A failed Rewind leaves no data, whereas a failed Clone keeps the old data.
	Rewind(context.Context, Source) error
	Clone(context.Context, Source) error
	// DropCopy deletes the files of an interrupted Clone or Rewind. Neither may be running.
	DropCopy() error
}

// Upstream is the address of the primary that a standby streams from. With an empty Host, the standby does not stream.
type Upstream struct {
	Host string
	Port int
	Node string // id of the replica's own node
}

// Source describes the primary from which a clone or a rewind copies data.
type Source struct {
	Upstream
	Lineage  string
	Progress func(done, total int64) // reports the bytes copied so far, and the total
}

// Replay is the status of a standby's WAL replay.
type Replay struct {
	HeldUp    bool // a query is blocking the replay
	Streaming bool
	Starved   bool     // the standby has replayed all WAL that it has
	Paused    bool     // replay is paused until a restart, for example because a setting is lower than the primary's
	Position  Position // the end of the last replayed record
	Redo      Position // where replay would begin after a restart
}

// Symptoms are the node's observations of a replica that is not in sync.
type Symptoms struct {
	Role    Role
	Replay  Replay // zero unless a standby server is running and answers
	Dying   bool   // the standby keeps crashing
	Rewound bool   // the data was rewound (pg_rewind) since the standby last streamed
	Suspect bool   // a primary has recently failed on this node
}

// Progress is a standby's WAL replay position, and the time at which it reached that position. The zero value restarts the stall timer.
type Progress struct {
	Position Position
	Since    time.Time
}

// Remedy is the action that turns data that does not stream into a working replica.
type Remedy int

// The ways to repair a replica, each named after the method that performs it.
const (
	Follow Remedy = iota
	Demote
	Rewind
	Clone
)

// Diagnosis is the remedy for a replica's data, and the findings that led to it.
type Diagnosis struct {
	Remedy     Remedy
	Why        string // explanation for the user
	Related    bool   // the replica's data descends from the same original database as the primary's (same lineage ID)
	HadMore    bool   // the data may contain acknowledged commits that the primary has lost
	Broken     bool   // the standby keeps crashing, or has made no progress for a long time
	Unreadable error  // a read error that was treated as damage
}
