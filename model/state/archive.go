package state

import (
	"fmt"
	"time"
)

// Archive describes a snapshot that is a chain: a base backup of a server, and the WAL since. The next snapshot of the chain
// has the same base backup and more WAL. Since Version 10.
type Archive struct {
	Chain   string `cbor:"1,keyasint,omitempty"` // names the base backup; "": the snapshot is no chain
	Lineage string `cbor:"2,keyasint,omitempty"` // of the server's data; a restore begins a new one
	// From and Until bound the times to which it can be recovered, by the server's clock.
	From  time.Time `cbor:"3,keyasint,omitzero"`
	Until time.Time `cbor:"4,keyasint,omitzero"`
	// FirstWAL and LastWAL are the segments that were the last ones at From and at Until.
	FirstWAL string `cbor:"5,keyasint,omitempty"`
	LastWAL  string `cbor:"6,keyasint,omitempty"`
	// GapSince is where the chain before it ends, if that could not be continued until From.
	GapSince time.Time `cbor:"7,keyasint,omitzero"`
	// Bridges names that chain, if only its holders were down. This one then has the WAL since GapSince too, so the two
	// together cover the gap. Since Version 21.
	Bridges string `cbor:"72,keyasint,omitempty" json:",omitempty"`
	// Routine says that nobody asked for this very snapshot, so the next one of the chain supersedes it.
	Routine bool `cbor:"8,keyasint,omitempty"`
	// Target is set, and nothing else, in a stray snapshot that was derived from a chain to recover it to that time.
	Target time.Time `cbor:"9,keyasint,omitzero"`
}

// Covers reports whether the snapshot is a chain that can be recovered to a time.
func (a Archive) Covers(t time.Time) bool {
	return a.Chain != "" && !t.Before(a.From) && !t.After(a.Until)
}

// keptArchive returns what the catalogue stores of a proposer's description.
func keptArchive(s *State, a Archive) Archive {
	if s.Version < ReplicationVersion || len(a.Chain)+len(a.Lineage)+len(a.FirstWAL)+len(a.LastWAL) > maxArchiveNames {
		return Archive{}
	}
	if s.Version < OptionalSnapshotVersion || len(a.Bridges) > maxArchiveNames {
		a.Bridges = ""
	}
	return a
}

// Reach returns how far a chain goes at least: to the end of its last whole segment of 16 MiB.
func (a Archive) Reach() (c ServerCopy) {
	var high, low uint64
	if _, err := fmt.Sscanf(a.LastWAL, "%8X%8X%8X", &c.Timeline, &high, &low); err != nil {
		return ServerCopy{}
	}
	c.Lineage, c.End = a.Lineage, high<<32+(low+1)<<24
	return c
}
