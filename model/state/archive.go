package state

import (
	"fmt"
	"time"
)

// Archive describes a chain: a PostgreSQL snapshot made of a base backup and the WAL written since. The chain's next snapshot has the same base
// backup and more WAL. Since Version 10.
type Archive struct {
	Chain   string `cbor:"1,keyasint,omitempty"` // identifies the base backup; empty if the snapshot is not a chain
	Lineage string `cbor:"2,keyasint,omitempty"` // identifies the history of the server's data; a restore begins a new one
	// From and Until are the earliest and latest times to which the server can be recovered, by the server's clock.
	From  time.Time `cbor:"3,keyasint,omitzero"`
	Until time.Time `cbor:"4,keyasint,omitzero"`
	// FirstWAL and LastWAL name the newest WAL segment at the times From and Until.
	FirstWAL string `cbor:"5,keyasint,omitempty"`
	LastWAL  string `cbor:"6,keyasint,omitempty"`
	// GapSince is the time at which the previous chain ends, if there is a gap between that chain and From.
	GapSince time.Time `cbor:"7,keyasint,omitzero"`
	// Bridges names the previous chain if it ended only because the nodes that store it were down. This chain then also has the WAL since GapSince,
	// so the two chains together cover the gap. Since Version 21.
	Bridges string `cbor:"72,keyasint,omitempty" json:",omitempty"`
	// Routine marks an automatic snapshot that no user asked for, so the chain's next snapshot replaces it.
	Routine bool `cbor:"8,keyasint,omitempty"`
	// Target is the time of a point-in-time recovery. It is the only field set in the stray snapshot that is derived from a chain for that recovery.
	Target time.Time `cbor:"9,keyasint,omitzero"`
}

// Covers reports whether the snapshot is a base backup with WAL from which the server can be recovered to time t.
func (a Archive) Covers(t time.Time) bool {
	return a.Chain != "" && !t.Before(a.From) && !t.After(a.Until)
}

// sanitizeWALArchive returns the part of a proposed Archive that may be stored, given the State version and the size limits.
func sanitizeWALArchive(s *State, a Archive) Archive {
	if s.Version < thirdRelease || len(a.Chain)+len(a.Lineage)+len(a.FirstWAL)+len(a.LastWAL) > maxArchiveNames {
		return Archive{}
	}
	if s.Version < sixthRelease || len(a.Bridges) > maxArchiveNames {
		a.Bridges = ""
	}
	return a
}

// Reach returns the WAL position that the archive is known to reach: the end of its last complete 16 MiB segment.
func (a Archive) Reach() (c ServerCopy) {
	var high, low uint64
	if _, err := fmt.Sscanf(a.LastWAL, "%8X%8X%8X", &c.Timeline, &high, &low); err != nil {
		return ServerCopy{}
	}
	c.Lineage, c.End = a.Lineage, high<<32+(low+1)<<24
	return c
}
