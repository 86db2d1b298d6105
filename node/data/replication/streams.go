package replication

import (
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// maxLagBytesToBecomeSync is the largest lag at which commits may start to wait for a replica.
	maxLagBytesToBecomeSync = 32 << 20
	// maxSampleInterval caps the stall time that one sample adds to a replica. A longer gap between samples means that this node itself was stalled.
	maxSampleInterval = 2 * idlePollInterval
)

// walBarrier is a WAL position written after a revision's commit rule took effect. A replica that has flushed past it has caught up.
type walBarrier struct {
	revision uint64
	position engine.Position
}

// streamTracker derives the progress and stalls of each replica from successive samples of the primary's replication streams.
type streamTracker struct {
	last     engine.Sample
	at       time.Time
	observed map[string]reconcile.Stream
	replayed map[string]engine.Position // each replica's last known replay position
}

func (t streamTracker) withSample(all state.Replication, sample engine.Sample, b walBarrier, now time.Time) streamTracker {
	next := streamTracker{sample, now, map[string]reconcile.Stream{}, map[string]engine.Position{}}
	for _, r := range all.Replicas {
		sender, streaming := sample.Senders[r.Node]
		before, streamed := t.last.Senders[r.Node]
		var stream reconcile.Stream
		if was, known := t.observed[r.Node]; known && (!streaming || streamed && sender.Flushed <= before.Flushed && sender.Flushed < t.last.Flushed) {
			stream.Stalled = was.Stalled + min(now.Sub(t.at), maxSampleInterval)
		}
		stream.Near = streaming && stream.Stalled == 0 && sender.Flushed+maxLagBytesToBecomeSync >= sample.Flushed
		if streaming && r.Status == state.CatchingUp && b.revision >= r.Revision && sender.Flushed >= b.position {
			stream.CaughtUp = r.Revision
		}
		next.observed[r.Node], next.replayed[r.Node] = stream, max(sender.Replayed, t.replayed[r.Node])
	}
	return next
}

func (t streamTracker) lags(component string) (all []Lag) {
	for _, node := range state.SortedKeys(t.observed) {
		sender, streaming := t.last.Senders[node]
		lag := Lag{Component: component, Node: node, Streaming: streaming, Time: t.observed[node].Stalled}
		if replayed := t.replayed[node]; replayed != 0 && replayed < t.last.Flushed {
			lag.Bytes, lag.Time = int64(t.last.Flushed-replayed), max(lag.Time, sender.ReplayLag)
		}
		all = append(all, lag)
	}
	return all
}
