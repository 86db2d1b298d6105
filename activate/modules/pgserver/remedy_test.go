package pgserver

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

func TestRemedy(t *testing.T) {
	offer := engine.Offer{Lineage: "ours", Timeline: 4, Forks: map[uint32]engine.Position{1: 50, 2: 500}, Oldest: 100}
	primary := func(timeline uint32, at engine.Position, shutdown bool) replicaDataStatus {
		return replicaDataStatus{role: engine.Primary, lineage: "ours", timeline: timeline, end: max(at, offer.Forks[timeline]), checkpoint: Checkpoint{Position: at, Timeline: timeline, Shutdown: shutdown}}
	}
	standby := func(timeline uint32, at engine.Position) replicaDataStatus {
		d := primary(timeline, 1, false)
		d.end, d.role, d.replay = 0, engine.Replica, engine.Replay{Position: at, Starved: true}
		return d
	}
	but := func(d replicaDataStatus, change func(*replicaDataStatus)) replicaDataStatus {
		change(&d)
		return d
	}
	for name, c := range map[string]struct {
		data replicaDataStatus
		want engine.Remedy
	}{
		"nothing":                         {replicaDataStatus{}, engine.Clone},
		"handed over":                     {primary(2, 400, true), engine.Demote},
		"shut down after the fork":        {primary(2, 500, true), engine.Rewind},
		"crashed":                         {primary(2, 400, false), engine.Rewind},
		"lost the end of its WAL":         {but(primary(2, 400, true), func(d *replicaDataStatus) { d.end = 499 }), engine.Clone},
		"had more than the primary":       {but(standby(2, 400), func(d *replicaDataStatus) { d.end = 501 }), engine.Clone},
		"failed as the primary":           {but(primary(2, 400, true), func(d *replicaDataStatus) { d.suspect = true }), engine.Clone},
		"crashed long ago":                {primary(1, 40, false), engine.Clone},
		"a primary on the same timeline":  {primary(4, 600, true), engine.Clone},
		"a primary of another lineage":    {but(primary(2, 400, true), func(d *replicaDataStatus) { d.lineage = "other" }), engine.Clone},
		"half promoted":                   {but(standby(2, 400), func(d *replicaDataStatus) { d.role = engine.Promoting }), engine.Clone},
		"behind":                          {standby(4, 600), engine.Follow},
		"at the fork":                     {standby(2, 500), engine.Follow},
		"past the fork":                   {standby(2, 501), engine.Rewind},
		"past the fork after a rewind":    {but(standby(2, 501), func(d *replicaDataStatus) { d.rewound = true }), engine.Clone},
		"no restartpoint on its timeline": {but(standby(2, 501), func(d *replicaDataStatus) { d.checkpoint.Timeline = 1 }), engine.Clone},
		"on an abandoned timeline":        {standby(3, 400), engine.Clone},
		"its slot was lost":               {standby(2, 99), engine.Clone},
		"still replays its own WAL":       {but(standby(2, 99), func(d *replicaDataStatus) { d.replay.Starved = false }), engine.Follow},
		"broken":                          {but(standby(4, 600), func(d *replicaDataStatus) { d.broken = true }), engine.Clone},
	} {
		if got, why := chooseReplicaRemedy(c.data, offer); got != c.want {
			t.Errorf("%s: remedy %d (%s), want %d", name, got, why, c.want)
		}
	}
}

func TestStandstill(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		replay          engine.Replay
		segment         engine.Position
		still           time.Duration // at position 100
		starved, broken bool
	}{
		"an idle stream":     {replay: engine.Replay{Position: 100, Streaming: true}, still: time.Hour},
		"it has advanced":    {replay: engine.Replay{Position: 101}, still: time.Hour},
		"a slow recovery":    {replay: engine.Replay{Position: 100}, still: 2 * walWaitTimeout},
		"a stuck recovery":   {replay: engine.Replay{Position: 100}, still: time.Hour, broken: true},
		"no WAL comes":       {replay: engine.Replay{Position: 100, Starved: true}, still: 2 * walWaitTimeout, starved: true, broken: true},
		"it reads a segment": {segment: 100, still: time.Second},
		"it waits for one":   {segment: 100, still: 2 * walWaitTimeout, starved: true},
	} {
		d := replicaDataStatus{replay: c.replay}.withReplayProgress(&engine.Progress{Position: 100, Since: now.Add(-c.still)}, c.segment, now)
		if d.replay.Starved != c.starved || d.broken != c.broken {
			t.Errorf("%s: %+v", name, d)
		}
	}
}
