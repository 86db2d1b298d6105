package view

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestTimeline(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}"))
	snap, now := c.AddSnapshot("db", state.Snapshot{ID: "a", At: modeltest.Epoch}), modeltest.Epoch
	c.Judge(snap, state.VerdictBad)
	c.Must(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far"}})
	c.Must(state.ClaimRemote{Name: "far", Revision: c.Index})
	later := func() time.Time { now = now.Add(time.Hour); return now }
	for _, cause := range append(make([]state.FailureCause, 2*state.MaxPastBackups), state.CauseFull, state.CauseFull, "") {
		c.Must(state.RecordTask{Name: "far", Claim: c.S.Remotes.At("far").Claim, Task: state.TaskBackup,
			Record: state.TaskRecord{At: later(), Failure: state.RemoteFailure{Cause: cause}}, Copies: map[string]state.OffsiteCopy{snap.CustodyKey(): {ID: "a", Generation: 1}}})
	}
	for _, verdict := range []state.DrillVerdict{state.DrillPassed, state.DrillUntried, state.DrillShrunk, state.DrillPassed} {
		d := state.Drill{Verdict: verdict, At: later()}
		for range 2 { // the beginning of the next drill records it again
			c.Must(state.RecordDrills{Component: snap.CustodyKey(),
				Drills: state.Drills{Revision: c.S.Drills.At(snap.CustodyKey()).Revision, Remotes: map[string]state.RemoteDrills{"far": {Last: d, Judged: d}}}})
		}
	}

	backups := map[string]int{"backup ok": state.MaxPastBackups, "backup failed": 1}
	all := map[string]int{"snapshot failed": 1, "verification failed": 1, "offsite failed": 1, "drill ok": 2, "drill unknown": 1, "drill failed": 1}
	maps.Copy(all, backups)
	for only, want := range map[string]map[string]int{"db": all, "another": backups} {
		entries, got := Timeline(c.S, func(_, service string) bool { return service == only }), map[string]int{}
		for _, e := range entries {
			got[string(e.Kind)+" "+string(e.Result)]++
		}
		if !maps.Equal(got, want) || !slices.IsSortedFunc(entries, func(a, b api.TimelineEntry) int { return b.At.Compare(a.At) }) {
			t.Errorf("%s: %v, want %v, the newest first", only, got, want)
		}
	}
}

func TestTimelineKeepsTheProofOfUnchangedData(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}"))
	c.Judge(c.AddSnapshot("db", state.Snapshot{ID: "a", At: modeltest.Epoch}), state.VerdictVerified)
	for _, id := range []string{"a", "b", "a"} {
		c.AddSnapshot("db", state.Snapshot{ID: id, At: modeltest.Epoch.Add(time.Hour)})
	}
	proofs := slices.DeleteFunc(Timeline(c.S, func(_, _ string) bool { return true }), func(e api.TimelineEntry) bool { return e.Kind != api.TimelineVerification })
	if len(proofs) != 1 || proofs[0].Result != api.TimelineOK {
		t.Errorf("%+v", proofs)
	}
}
