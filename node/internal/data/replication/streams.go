package replication

import (
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// nearBytes is the lag up to which commits may begin to wait for a replica.
	nearBytes = 32 << 20
	// longestStep bounds the time that one sample accounts for. After a longer pause, this node was stalled itself.
	longestStep = 2 * idlePoll
)

// barrier is the result of Member.Barrier for the rule of one revision of a Replication.
type barrier struct {
	revision uint64
	position engine.Position
}

// streams follows the samples of one session.
type streams struct {
	last     engine.Sample
	at       time.Time
	observed map[string]reconcile.Stream
	replayed map[string]engine.Position // as last heard
}

// add returns the streams after one more sample.
func (t streams) add(all state.Replication, sample engine.Sample, b barrier, now time.Time) streams {
	next := streams{sample, now, map[string]reconcile.Stream{}, map[string]engine.Position{}}
	for _, r := range all.Replicas {
		sender, streaming := sample.Senders[r.Node]
		before, streamed := t.last.Senders[r.Node]
		var stream reconcile.Stream
		if was, known := t.observed[r.Node]; known && (!streaming || streamed && sender.Flushed <= before.Flushed && sender.Flushed < t.last.Flushed) {
			stream.Stalled = was.Stalled + min(now.Sub(t.at), longestStep)
		}
		stream.Near = streaming && stream.Stalled == 0 && sender.Flushed+nearBytes >= sample.Flushed
		if streaming && r.Status == state.CatchingUp && b.revision >= r.Revision && sender.Flushed >= b.position {
			stream.CaughtUp = r.Revision
		}
		next.observed[r.Node], next.replayed[r.Node] = stream, max(sender.Replayed, t.replayed[r.Node])
	}
	return next
}

func (t streams) lags(component string) (all []Lag) {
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
