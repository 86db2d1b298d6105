package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestSnapshotProblems(t *testing.T) {
	t.Parallel()
	type verdicts = []state.SnapshotVerdict
	for name, test := range map[string]struct {
		verdicts     verdicts
		typ, failure string
		after        time.Duration
		want         Code
	}{
		"a little late":       {verdicts: verdicts{state.VerdictVerified}, after: 90 * time.Minute},
		"overdue":             {verdicts: verdicts{state.VerdictVerified}, after: 130 * time.Minute, want: SnapshotOverdue},
		"failing":             {failure: "no pg_dump", want: SnapshotFailing},
		"bad":                 {verdicts: verdicts{state.VerdictBad, state.VerdictRunning}, want: SnapshotBad},
		"a lack hides no bad": {verdicts: verdicts{state.VerdictBad, state.VerdictUntried}, want: SnapshotBad},
		"mended":              {verdicts: verdicts{state.VerdictBad, state.VerdictVerified}},
		"untried":             {verdicts: verdicts{state.VerdictVerified, state.VerdictUntried}, want: SnapshotUntried},
		"a foreign module":    {verdicts: verdicts{state.VerdictUntried}, typ: types.Dysnomia, want: SnapshotUnverifiable},
	} {
		s := newScene(t, modeltest.Service("db", `state { every = "1h" }`))
		for i, verdict := range test.verdicts {
			s.Judge(s.AddSnapshot("db", state.Snapshot{ID: fmt.Sprint(i), Type: test.typ, At: modeltest.Epoch}), verdict)
		}
		s.observe("db", Instance{Running: true, SnapshotFailure: test.failure})
		s.seen.Now, s.seen.Systems = modeltest.Epoch.Add(test.after), map[string]Wanted{"default": {}}
		var got Code
		for _, p := range Problems(s.S, s.seen) {
			got += p.Code
		}
		if got != test.want {
			t.Errorf("%s: %q, not %q", name, got, test.want)
		}
	}
}
