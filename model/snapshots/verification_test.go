package snapshots_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func withOneState(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}") + modeltest.Pin(`db = ["n1"]`))
	return c
}

func TestDueVerification(t *testing.T) {
	t.Parallel()
	type taken struct {
		verdict        state.SnapshotVerdict
		server, schema string
	}
	good, bad, untried := taken{verdict: state.VerdictVerified}, taken{verdict: state.VerdictBad}, taken{verdict: state.VerdictUntried}
	for _, test := range []struct {
		name  string
		snaps []taken
		after time.Duration
		want  uint64 // 0: none
	}{
		{"no snapshot", nil, time.Minute, 0},
		{"the first", []taken{{}}, time.Minute, 1},
		{"only rows have changed", []taken{good, {}}, 23 * time.Hour, 0},
		{"daily", []taken{good, {}, {}}, 24 * time.Hour, 3},
		{"daily, though unchanged", []taken{good}, 24 * time.Hour, 1},
		{"another schema", []taken{good, {schema: "b"}}, time.Minute, 2},
		{"not without a rest", []taken{good, {schema: "b"}}, 5 * time.Second, 0},
		{"another server", []taken{good, {server: "redis 8.0.1"}}, time.Minute, 2},
		{"after a bad one", []taken{bad, {}}, time.Minute, 2},
		{"back to the last good one", []taken{{}, {}, bad, bad}, time.Minute, 2},
		{"and no further", []taken{{}, good, bad}, time.Hour, 0},
		{"a lack lasts", []taken{untried, {}}, time.Minute, 0},
		{"but not for ever", []taken{untried}, 10 * time.Minute, 1},
		{"interrupted", []taken{{verdict: state.VerdictRunning}, {}}, time.Minute, 1},
		{"the clock was a year ahead", []taken{good}, -365 * 24 * time.Hour, 1},
	} {
		c := withOneState(t)
		for i, s := range test.snaps {
			if snap := c.AddSnapshot("db", state.Snapshot{ID: fmt.Sprint(i), Server: s.server, Schema: s.schema}); s.verdict != "" {
				c.Judge(snap, s.verdict)
			}
		}
		r := c.Instance("db")
		r.At = modeltest.Epoch.Add(-time.Hour)
		if snap, due := snapshots.DueVerification(c.S, r, modeltest.Epoch.Add(test.after)); due != (test.want > 0) || due && snap.Generation != test.want {
			t.Errorf("%s: snapshot %d is due: %v; want %d", test.name, snap.Generation, due, test.want)
		}
	}
}

func TestVerdictsFollowTheContent(t *testing.T) {
	t.Parallel()
	c := withOneState(t)
	first := c.AddSnapshot("db", state.Snapshot{ID: "a"})
	c.Judge(first, state.VerdictVerified)
	if claimed := c.AddSnapshot("db", state.Snapshot{ID: "b", Proven: modeltest.Epoch}); !claimed.Proven.IsZero() {
		t.Error("a new snapshot is verified because it says so")
	}
	again := c.AddSnapshot("db", state.Snapshot{ID: "a"})
	for _, step := range []struct {
		verdict     state.SnapshotVerdict
		proven, bad bool
	}{{state.VerdictUntried, true, false}, {state.VerdictBad, false, true}, {state.VerdictUntried, false, true}, {state.VerdictVerified, true, false}} {
		c.Judge(first, step.verdict)
		if now := c.S.Snapshots.At(again.Key()); now.Proven.IsZero() == step.proven || now.Bad() != step.bad {
			t.Errorf("after %s: %+v", step.verdict, now)
		}
	}
	stranger := state.RecordVerification{Key: first.Key(), ID: first.ID, Verification: state.Verification{Verdict: state.VerdictBad, Node: "id-n2", At: modeltest.Epoch}}
	if c.Apply(stranger)[0].Err() == nil {
		t.Error("a node judges the snapshot of a service that it does not run")
	}
}

func TestVerificationWaitsForAnUpdate(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	db := modeltest.Service("db", "state {}")
	c.Run(db)
	c.AddSnapshot("db", state.Snapshot{ID: "ahead"})
	c.Deploy(db + modeltest.Service("web", ""))
	for after, want := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		if _, due := snapshots.DueVerification(c.S, c.Instance("db"), modeltest.Epoch.Add(after)); due != want {
			t.Errorf("after %v: due %v", after, due)
		}
	}
}
