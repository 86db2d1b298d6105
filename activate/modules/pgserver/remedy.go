package pgserver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

// These timeouts limit how long a standby may make no progress while its primary runs. If it accepts no queries, only its WAL segment is known.
const (
	sameWALSegmentTimeout = 20 * time.Second // a standby on the same segment for this long is assumed to be waiting for WAL
	walWaitTimeout        = time.Minute
	recoveryStallTimeout  = 15 * time.Minute
)

// replicaDataStatus describes the copy of the data on a replica's node, as input for choosing between following, rewinding and cloning.
type replicaDataStatus struct {
	role       engine.Role
	lineage    string
	timeline   uint32 // the timeline of the newest WAL in the replica's data
	checkpoint Checkpoint
	end        engine.Position // end of the WAL, if the data has diverged from the primary's timeline; 0 if unknown
	replay     engine.Replay   // zero unless a standby server is running and answers
	broken     bool            // the standby keeps crashing, or has made no progress for a long time
	rewound    bool            // the data was rewound (pg_rewind) since the standby last streamed
	suspect    bool            // a primary has recently failed on this node
}

// Diagnose implements engine.Mender. Values that cannot be read stay zero, which leads to a clone or a rewind.
func (s Standby) Diagnose(ctx context.Context, o engine.Offer, seen engine.Symptoms, p *engine.Progress) engine.Diagnosis {
	d := replicaDataStatus{role: seen.Role, replay: seen.Replay, broken: seen.Dying, rewound: seen.Rewound, suspect: seen.Suspect}
	var lineageErr, timelineErr, checkpointErr error
	if d.role != engine.NoData {
		d.lineage, lineageErr = s.Lineage()
		d.timeline, timelineErr = s.Timeline()
		d.checkpoint, checkpointErr = s.LastCheckpoint(ctx)
	}
	fork, forked := o.Forks[d.timeline]
	unchecked := slices.Contains(o.Unchecked, d.timeline)
	if forked && (d.role == engine.Primary || unchecked) {
		c, _ := s.Inspect(ctx)
		d.end = engine.Position(c.End)
	}
	d = d.withReplayProgress(p, s.Recovering(), time.Now())
	how, why := chooseReplicaRemedy(d, o)
	return engine.Diagnosis{Remedy: how, Why: why, Related: d.lineage == o.Lineage, HadMore: unchecked && d.lineage == o.Lineage && d.end > fork, Broken: d.broken,
		Unreadable: cmp.Or(lineageErr, timelineErr, checkpointErr)}
}

// withReplayProgress updates p, and marks d as waiting for WAL or broken if replay has stalled. segment is the WAL segment that the standby is reading.
func (d replicaDataStatus) withReplayProgress(p *engine.Progress, segment engine.Position, now time.Time) replicaDataStatus {
	if position := cmp.Or(d.replay.Position, segment, d.checkpoint.Position); position != p.Position || p.Since.IsZero() {
		*p = engine.Progress{Position: position, Since: now}
	}
	still, timeout := now.Sub(p.Since), recoveryStallTimeout
	if d.replay.Starved {
		timeout = walWaitTimeout
	}
	if d.replay.Position == 0 && segment != 0 && still > sameWALSegmentTimeout {
		d.replay = engine.Replay{Starved: true, Position: segment}
	}
	if !d.replay.Streaming && still > timeout {
		d.broken = true
	}
	return d
}

// chooseReplicaRemedy decides whether a replica's data can follow the primary, or must be demoted, rewound or cloned. It also returns the reason.
func chooseReplicaRemedy(d replicaDataStatus, o engine.Offer) (engine.Remedy, string) {
	fork, forked := o.Forks[d.timeline]
	switch {
	case d.role == engine.NoData:
		return engine.Clone, "the node had no copy of the data"
	case d.lineage != o.Lineage:
		return engine.Clone, "the primary's data had been replaced"
	case d.role == engine.Promoting, !forked && (d.role == engine.Primary || d.timeline != o.Timeline):
		return engine.Clone, "the replica's timeline was not in the primary's history"
	case d.role == engine.Primary && d.suspect: // a rewind would keep the damage, and make the replica look healthy
		return engine.Clone, "the replica had earlier failed as the primary"
	case d.role == engine.Primary && d.end < fork: // pg_rewind would treat this data as an ancestor of the primary's, although its pages may be newer
		return engine.Clone, "the replica had lost the end of its WAL"
	case d.role == engine.Primary && d.checkpoint.Shutdown && d.checkpoint.Position < fork:
		return engine.Demote, "the former primary shut down cleanly and the new primary has all its WAL, so it can become a replica without copying data"
	case d.role == engine.Primary && fork < o.Oldest, d.replay.Starved && d.replay.Position < o.Oldest:
		return engine.Clone, "the primary no longer had the WAL that the replica needed"
	case d.role == engine.Primary:
		return engine.Rewind, "the replica had been the primary"
	case forked && d.end > fork: // the replica's data is saved before the clone; the standby may not yet have replayed up to where the timelines diverge
		return engine.Clone, "the replica had WAL that the primary had lost"
	case forked && d.replay.Position > fork && (d.rewound || d.checkpoint.Timeline != d.timeline): // pg_rewind looks only at the last checkpoint, so it would not undo the WAL that was replayed after the timelines diverged
		return engine.Clone, "the replica was ahead of the new primary"
	case forked && d.replay.Position > fork:
		return engine.Rewind, "the replica was ahead of the new primary"
	case d.broken:
		return engine.Clone, "the replica's standby server did not work"
	}
	return engine.Follow, ""
}
