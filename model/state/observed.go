package state

import (
	"cmp"
	"time"
)

// This file has what nodes observe about their database servers. None of it is stored in State; package reconcile uses it to make decisions.

// ServerCopy is a node's report about its copy of a replicated server's data.
type ServerCopy struct {
	Fault    string `json:"fault,omitempty"` // why no server could start on this copy; empty if one could
	Lineage  string `json:"lineage,omitempty"`
	Timeline uint32 `json:"timeline,omitempty"` // the database server's own timeline number
	End      uint64 `json:"end,omitempty"`      // position of the end of the WAL, in bytes
	Standby  bool   `json:"standby,omitempty"`  // the copy is a replica
	Clean    bool   `json:"clean,omitempty"`    // the copy is a primary that was shut down cleanly
	// Current is set for the secondary of a mirror that has been running without a fault since it was last in sync.
	Current bool `json:"current,omitempty"`
	// LastCommit is the time of the newest commit that a standby has replayed; zero if that is unknown.
	LastCommit time.Time `json:"last_commit,omitzero"`
}

// Compare orders two copies of one lineage by how much of the newest history they have.
func (c ServerCopy) Compare(other ServerCopy) int {
	return cmp.Or(cmp.Compare(c.Timeline, other.Timeline), cmp.Compare(c.End, other.End))
}

// Vitals is one health sample of a primary server. It is zero if the server is healthy, or only full, locked, slow or waiting for a replica.
type Vitals struct {
	Fault string // why the server is not running, or refuses sessions
	// Stall says what the server is waiting for. It counts as a failure only while Progress does not change.
	Stall, Progress string
	// Recovers is set while the server is in recovery and accepts no sessions yet.
	Recovers bool
	// Cause is the machine-readable code for Fault or Stall. Empty means PrimaryFaulty.
	Cause PrimaryCause
}
