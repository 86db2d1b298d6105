package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestDrillProblems(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		remotes, drills string // each drill is REMOTE:VERDICT, and random with a star
		after           time.Duration
		want            string
	}{
		{"", "", 0, "drill_untried:"},
		{"a", "", time.Hour, ""},
		{"a", "", 4 * time.Hour, "drill_overdue:a"},
		{"a", "a:passed", 26 * time.Hour, ""},
		{"a", "a:passed", 28 * time.Hour, "drill_overdue:a"},
		{"a", "a:failed a:untried", 0, "drill_failed:a drill_untried:a"},
		{"a", "a:failed a:passed", 0, ""},
		{"a", "a:failed a:passed*", 0, "drill_failed:a"},
		{"a b", "a:failed b:passed", 0, "drill_failed:a"},
		{"b", "a:failed b:passed", 0, ""},
	} {
		s := newScene(t, modeltest.Service("db", `state { drill = "24h" }`))
		for name := range strings.FieldsSeq(test.remotes) {
			s.Must(state.SetRemote{Config: state.RemoteConfig{Name: name, URL: "file:///" + name, Since: modeltest.Epoch}})
		}
		var record state.Drills
		for i, drill := range strings.Fields(test.drills) {
			drill, random := strings.CutSuffix(drill, "*")
			remote, verdict, _ := strings.Cut(drill, ":")
			record.Begun = state.BegunDrill{Remote: remote, Random: random}
			record, _ = drills.AfterDrill(record, state.Drill{Verdict: state.DrillVerdict(verdict), Backup: fmt.Sprint(i), At: modeltest.Epoch}, nil)
		}
		s.Must(state.RecordDrills{Component: s.Instance("db").CustodyKey(), Drills: record})
		s.seen.Now, s.seen.Systems = modeltest.Epoch.Add(test.after), map[string]Wanted{"default": {}}
		var got []string
		for _, p := range Problems(s.S, s.seen) {
			if strings.HasPrefix(string(p.Code), "drill") {
				got = append(got, string(p.Code)+":"+p.Subject)
			}
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

func TestShrinkOfAStoreThatNobodyDrills(t *testing.T) {
	t.Parallel()
	for block, want := range map[string]bool{"state {}": false, `state { drill = "24h" }`: true} {
		s := newScene(t, modeltest.Service("cache", block))
		s.Must(state.RecordDrills{Component: s.Instance("cache").CustodyKey(), Drills: state.Drills{Incidental: true, Peak: state.Amounts{"files": 100}}})
		s.seen.Systems = map[string]Wanted{"default": {}}
		if got := slices.ContainsFunc(Problems(s.S, s.seen), func(p Problem) bool { return p.Code == DataShrunk }); got != want {
			t.Errorf("%s: %t", block, got)
		}
	}
}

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
