package replication

import "github.com/isonomia-mesh/isonomia/internal/pgserver"

// remedy is how data that do not stream become a replica's.
type remedy int

const (
	follow remedy = iota // as they are
	demote
	rewind
	clone
)

// local describes the data on a replica's node.
type local struct {
	role       pgserver.Role
	lineage    string
	timeline   uint32 // of their newest WAL
	checkpoint pgserver.Checkpoint
	replay     pgserver.Replay // zero unless a standby answers
	broken     bool            // the standby keeps dying, or has long made no progress
	rewound    bool            // since they last streamed
}

// remedyFor decides what the data need, and says why.
func remedyFor(d local, o pgserver.Offer) (remedy, string) {
	fork, forked := o.Forks[d.timeline]
	switch {
	case d.role == pgserver.NoData:
		return clone, "the node had no copy"
	case d.lineage != o.Lineage:
		return clone, "the primary's data had been replaced"
	case d.role == pgserver.Promoting, !forked && (d.role == pgserver.Primary || d.timeline != o.Timeline):
		return clone, "its timeline was not in the primary's history"
	case d.role == pgserver.Primary && d.checkpoint.Shutdown && d.checkpoint.Position < fork:
		return demote, "it has handed over all its WAL"
	case d.role == pgserver.Primary && fork < o.Oldest, d.replay.Starved && d.replay.Position < o.Oldest:
		return clone, "the primary no longer had the WAL that it needed"
	case d.role == pgserver.Primary:
		return rewind, "it had been the primary"
	case forked && d.replay.Position > fork && (d.rewound || d.checkpoint.Timeline != d.timeline): // pg_rewind goes by the checkpoint
		return clone, "it was ahead of the new primary"
	case forked && d.replay.Position > fork:
		return rewind, "it was ahead of the new primary"
	case d.broken:
		return clone, "its standby did not work"
	}
	return follow, ""
}
