package replication

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/pgserver"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRemedy(t *testing.T) {
	offer := pgserver.Offer{Lineage: "ours", Timeline: 4, Forks: map[uint32]pgserver.Position{1: 50, 2: 500}, Oldest: 100}
	primary := func(timeline uint32, at pgserver.Position, shutdown bool) local {
		return local{role: pgserver.Primary, lineage: "ours", timeline: timeline, checkpoint: pgserver.Checkpoint{Position: at, Timeline: timeline, Shutdown: shutdown}}
	}
	standby := func(timeline uint32, at pgserver.Position) local {
		d := primary(timeline, 1, false)
		d.role, d.replay = pgserver.Replica, pgserver.Replay{Position: at, Starved: true}
		return d
	}
	but := func(d local, change func(*local)) local {
		change(&d)
		return d
	}
	for name, c := range map[string]struct {
		data local
		want remedy
	}{
		"nothing":                         {local{}, clone},
		"handed over":                     {primary(2, 400, true), demote},
		"shut down after the fork":        {primary(2, 500, true), rewind},
		"crashed":                         {primary(2, 400, false), rewind},
		"crashed long ago":                {primary(1, 40, false), clone},
		"a primary on the same timeline":  {primary(4, 600, true), clone},
		"a primary of another lineage":    {but(primary(2, 400, true), func(d *local) { d.lineage = "other" }), clone},
		"half promoted":                   {but(standby(2, 400), func(d *local) { d.role = pgserver.Promoting }), clone},
		"behind":                          {standby(4, 600), follow},
		"at the fork":                     {standby(2, 500), follow},
		"past the fork":                   {standby(2, 501), rewind},
		"past the fork after a rewind":    {but(standby(2, 501), func(d *local) { d.rewound = true }), clone},
		"no restartpoint on its timeline": {but(standby(2, 501), func(d *local) { d.checkpoint.Timeline = 1 }), clone},
		"on an abandoned timeline":        {standby(3, 400), clone},
		"its slot was lost":               {standby(2, 99), clone},
		"still replays its own WAL":       {but(standby(2, 99), func(d *local) { d.replay.Starved = false }), follow},
		"broken":                          {but(standby(4, 600), func(d *local) { d.broken = true }), clone},
	} {
		if got, why := remedyFor(c.data, offer); got != c.want {
			t.Errorf("%s: remedy %d (%s), want %d", name, got, why, c.want)
		}
	}
}

func TestStreams(t *testing.T) {
	all := state.Replication{Replicas: []state.Replica{{Node: "b", Status: state.CatchingUp, Revision: 7}}}
	var seen streams
	now := time.Now()
	for _, step := range []struct {
		name             string
		after            time.Duration
		primary, replica pgserver.Position // 0: no stream
		barrier          barrier
		want             reconcile.Stream
	}{
		{"the first sample blames nobody", time.Hour, 100, 0, barrier{}, reconcile.Stream{}},
		{"no stream", time.Second, 100, 0, barrier{}, reconcile.Stream{Stalled: time.Second}},
		{"this node was paused", time.Hour, 100, 0, barrier{}, reconcile.Stream{Stalled: time.Second + longestStep}},
		{"level, without a barrier", time.Second, 100, 100, barrier{}, reconcile.Stream{Near: true}},
		{"idle, past the barrier of an older rule", time.Second, 100, 100, barrier{6, 90}, reconcile.Stream{Near: true}},
		{"WAL in flight", time.Second, 200, 100, barrier{7, 150}, reconcile.Stream{Near: true}},
		{"a ghost", time.Second, 200, 100, barrier{7, 150}, reconcile.Stream{Stalled: time.Second}},
		{"slow", time.Second, 200 + nearBytes, 149, barrier{7, 150}, reconcile.Stream{}},
		{"past the barrier", time.Second, 200 + nearBytes, 200, barrier{7, 150}, reconcile.Stream{Near: true, CaughtUp: 7}},
	} {
		sample := pgserver.Sample{Flushed: step.primary}
		if step.replica != 0 {
			sample.Senders = map[string]pgserver.Sender{"b": {Flushed: step.replica, Replayed: step.replica}}
		}
		now = now.Add(step.after)
		if seen = seen.add(all, sample, step.barrier, now); seen.observed["b"] != step.want {
			t.Errorf("%s: %+v, want %+v", step.name, seen.observed["b"], step.want)
		}
	}
	if lags := seen.lags("c"); len(lags) != 1 || lags[0] != (Lag{Component: "c", Node: "b", Streaming: true, Bytes: nearBytes}) {
		t.Errorf("lags: %+v", lags)
	}
}
