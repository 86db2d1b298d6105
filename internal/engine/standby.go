package engine

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Server is a Member with the settings and programs of an instance.
type Server interface {
	Member
	Follower
	Mender
	// Branch has the next start of a stopped primary begin a new timeline. unchecked is the one that it leaves, for Offer; 0 = none.
	Branch(unchecked uint32) error
	// Fork gives the data the lineage that belongs to a text, so that no other copy takes them for its own history.
	Fork(history string) error
	// ResetAltered empties the file that Altered names.
	ResetAltered() error
	// Shutdown returns the position of a stopped primary's last record. It fails unless the shutdown was clean.
	Shutdown(context.Context) (Position, error)
}

// Follower runs a standby on a replica's data. The module's Start promotes them.
type Follower interface {
	// CanFollow reports whether the programs fit the data.
	CanFollow() bool
	// Accept stores the login of an offer. It fails if this node cannot follow such a primary.
	Accept(Offer) error
	// Follow has the standby run and stream, and returns its port without waiting. If it has died, the error is an
	// *activate.ExitedError, and the next call starts it.
	Follow(context.Context, Upstream) (port int, err error)
	// Replay asks the standby. It fails until the data are consistent.
	Replay(context.Context) (Replay, error)
	// CheckPromotion fails if no primary could start on the data.
	CheckPromotion(context.Context) error
}

// Mender makes any data a replica's. Each rule is from a State in which another node is the primary: no older one promotes them.
type Mender interface {
	// Diagnose decides what the data need to follow an offer. It changes nothing but the Progress.
	Diagnose(context.Context, Offer, Symptoms, *Progress) Diagnosis
	// Release makes sure that no server runs on the data. It precedes a Clone or a Rewind.
	Release(context.Context, state.CommitRule) error
	Demote(state.CommitRule) error
	// Rewind leaves no data after a failure; Clone leaves the old ones.
	Rewind(context.Context, Source) error
	Clone(context.Context, Source) error
	// DropCopy deletes what an interrupted Clone or Rewind has left. None may be under way.
	DropCopy() error
}

// Upstream is the way to a primary. Without a Host it leads nowhere.
type Upstream struct {
	Host string
	Port int
	Node string // id of the replica's own
}

// Source is a primary whose data are copied.
type Source struct {
	Upstream
	Lineage  string
	Progress func(done, total int64) // in bytes
}

// Replay is what a standby says of itself.
type Replay struct {
	HeldUp    bool // by a query
	Streaming bool
	Starved   bool     // it has replayed all WAL that it has
	Paused    bool     // until its next start, as for a limit that is too low
	Position  Position // the end of the last replayed record
	Redo      Position // where a restart would begin
}

// Symptoms are what the node has seen of data that are not in sync.
type Symptoms struct {
	Role    Role
	Replay  Replay // zero unless a standby answers
	Dying   bool   // the standby does so again and again
	Rewound bool   // since they last streamed
	Suspect bool   // a primary has failed on this node lately
}

// Progress is how far a standby has come, and since when it is there. The zero value starts the clock anew.
type Progress struct {
	Position Position
	Since    time.Time
}

// Remedy is how data that do not stream become a replica's.
type Remedy int

// The remedies, each named after its method.
const (
	Follow Remedy = iota
	Demote
	Rewind
	Clone
)

// Diagnosis is a remedy with its grounds.
type Diagnosis struct {
	Remedy     Remedy
	Why        string // for people
	Related    bool   // the data are of the offer's lineage
	HadMore    bool   // they may have acknowledged commits that the primary has lost
	Broken     bool   // the standby keeps dying, or has long made no progress
	Unreadable error  // what could not be read, and was taken for damage
}
