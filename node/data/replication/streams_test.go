package replication

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestStreams(t *testing.T) {
	all := state.Replication{Replicas: []state.Replica{{Node: "b", Status: state.CatchingUp, Revision: 7}}}
	var seen streamTracker
	now := time.Now()
	for _, step := range []struct {
		name             string
		after            time.Duration
		primary, replica engine.Position // 0: no stream
		barrier          walBarrier
		want             reconcile.Stream
	}{
		{"the first sample blames nobody", time.Hour, 100, 0, walBarrier{}, reconcile.Stream{}},
		{"no stream", time.Second, 100, 0, walBarrier{}, reconcile.Stream{Stalled: time.Second}},
		{"this node was paused", time.Hour, 100, 0, walBarrier{}, reconcile.Stream{Stalled: time.Second + maxSampleInterval}},
		{"level, without a barrier", time.Second, 100, 100, walBarrier{}, reconcile.Stream{Near: true}},
		{"idle, past the barrier of an older rule", time.Second, 100, 100, walBarrier{6, 90}, reconcile.Stream{Near: true}},
		{"WAL in flight", time.Second, 200, 100, walBarrier{7, 150}, reconcile.Stream{Near: true}},
		{"a ghost", time.Second, 200, 100, walBarrier{7, 150}, reconcile.Stream{Stalled: time.Second}},
		{"slow", time.Second, 200 + maxLagBytesToBecomeSync, 149, walBarrier{7, 150}, reconcile.Stream{}},
		{"past the barrier", time.Second, 200 + maxLagBytesToBecomeSync, 200, walBarrier{7, 150}, reconcile.Stream{Near: true, CaughtUp: 7}},
	} {
		sample := engine.Sample{Flushed: step.primary}
		if step.replica != 0 {
			sample.Senders = map[string]engine.Sender{"b": {Flushed: step.replica, Replayed: step.replica}}
		}
		now = now.Add(step.after)
		if seen = seen.withSample(all, sample, step.barrier, now); seen.observed["b"] != step.want {
			t.Errorf("%s: %+v, want %+v", step.name, seen.observed["b"], step.want)
		}
	}
	if lags := seen.lags("c"); len(lags) != 1 || lags[0] != (Lag{Component: "c", Node: "b", Streaming: true, Bytes: maxLagBytesToBecomeSync}) {
		t.Errorf("lags: %+v", lags)
	}
}
