package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestBadSnapshotIsNoFreshCopy(t *testing.T) {
	t.Parallel()
	now := modeltest.Epoch // the time of the verdicts
	for name, test := range map[string]struct {
		backup         time.Time
		verified, want uint64
	}{
		"nothing else is there":      {backup: now.Add(-time.Second)},
		"a verified one is there":    {backup: now.Add(-time.Second), verified: 1, want: 1},
		"a backup after the verdict": {backup: now.Add(time.Second), verified: 1, want: 2},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(modeltest.Service("db", `state { every = "1h" }`))
		c.Judge(c.AddSnapshot("db", state.Snapshot{ID: "good", At: now.Add(-9 * time.Hour)}), state.VerdictVerified)
		untried := c.AddSnapshot("db", state.Snapshot{ID: "untried", At: now.Add(-8 * time.Hour)})
		bad := c.AddSnapshot("db", state.Snapshot{ID: "bad", At: now.Add(-time.Minute)})
		c.Judge(bad, state.VerdictBad)
		c.S.Remotes = c.S.Remotes.Set("far", state.Remote{Name: "far", Last: state.BackupRecord{At: test.backup}})
		c.S.Offsite = c.S.Offsite.Set(state.OffsiteKey("far", bad.CustodyKey()), state.OffsiteCopy{Generation: 3, ID: bad.ID, Taken: bad.At, Verified: test.verified})

		got := Status(c.S, c.Instance("db"), now)
		if far := got.Remotes[0]; far.Generation != test.want || far.Bad != 3 || (got.LastOffsite == nil) != (test.want == 0) || !got.LastSnapshot.Equal(untried.At) {
			t.Errorf("%s: %+v", name, got)
		}
		if got.LastVerified == nil || got.LastProven != nil || got.BadSnapshot != 3 {
			t.Errorf("%s: without a drill it was verified at %v, and proven at %v", name, got.LastVerified, got.LastProven)
		}
		problems := health.Problems(c.S, health.Observations{Now: now, Systems: map[string]health.Wanted{"default": {}}})
		if !slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.BackupTooOld && p.Service == "db" }) {
			t.Errorf("%s: %+v", name, problems)
		}
	}
}

func TestOnlyAStandingProofCounts(t *testing.T) {
	t.Parallel()
	now := modeltest.Epoch
	passed := state.Drill{Verdict: state.DrillPassed, At: now.Add(-time.Hour)}
	far := func(change func(*state.Remote)) func(*state.State, string) {
		return func(s *state.State, _ string) {
			r := s.Remotes.At("far")
			change(&r)
			s.Remotes = s.Remotes.Set("far", r)
		}
	}
	drilled := func(verdict state.DrillVerdict) func(*state.State, string) {
		return func(s *state.State, component string) {
			record := s.Drills.At(component)
			record.Begun.Remote = "far"
			record, _ = drills.AfterDrill(record, state.Drill{Verdict: verdict, At: now}, nil)
			s.Drills = s.Drills.Set(component, record)
		}
	}
	for name, test := range map[string]struct {
		then func(s *state.State, component string)
		want string
	}{
		"nothing happens":    {func(*state.State, string) {}, "proven, off-site, backup on remote far"},
		"a drill cannot run": {drilled(state.DrillUntried), "proven, off-site, backup on remote far"},
		"a drill fails":      {drilled(state.DrillFailed), "the restore failed, far: the restore failed, the restore of 1 service failed in a drill"},
		"the data shrinks":   {drilled(state.DrillShrunk), "proven, off-site, backup on remote far, the data has shrunk"},
		"the remote goes":    {func(s *state.State, _ string) { s.Remotes = s.Remotes.Delete("far") }, ""},
		"it is replaced":     {far(func(r *state.Remote) { r.Since = now }), "off-site, backup on remote far"},
		"it is damaged": {far(func(r *state.Remote) { r.Damage = state.RemoteFailure{Cause: state.CauseDamaged, Message: "no pack"} }),
			"far: the remote is damaged, no pack"},
		"it is emptied": {far(func(r *state.Remote) {
			r.Tasks = map[state.RemoteTask]state.TaskRecord{state.TaskCheck: {At: now, Failure: state.RemoteFailure{Cause: state.CauseMissing, Message: "gone"}}}
		}), "far: the backups are missing, gone"},
		"it is unreachable": {far(func(r *state.Remote) {
			r.Tasks = map[state.RemoteTask]state.TaskRecord{state.TaskBackup: {At: now, Failure: state.RemoteFailure{Cause: state.CauseUnavailable, Message: "timeout"}}}
		}), "proven, off-site, backup on remote far, timeout"},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(modeltest.Service("db", `state { every = "1h" }`))
		snap := c.AddSnapshot("db", state.Snapshot{ID: "good", At: now.Add(-2 * time.Hour)})
		c.S.Remotes = c.S.Remotes.Set("far", state.Remote{Name: "far"})
		c.S.Offsite = c.S.Offsite.Set(state.OffsiteKey("far", snap.CustodyKey()), state.OffsiteCopy{Generation: 1, ID: snap.ID, Taken: snap.At})
		c.S.Drills = c.S.Drills.Set(snap.CustodyKey(), state.Drills{Remotes: map[string]state.RemoteDrills{"far": {Last: passed, Judged: passed, Passed: passed}}})
		test.then(c.S, snap.CustodyKey())

		got := Status(c.S, c.Instance("db"), now)
		said := []string{map[bool]string{true: "proven"}[got.LastProven != nil], map[bool]string{true: "off-site"}[got.LastOffsite != nil], got.Survival.Copy}
		if got.FailedDrill != nil {
			said = append(said, got.FailedDrill.Message)
		}
		if len(got.Remotes) > 0 && got.Remotes[0].Doubt != "" {
			said = append(said, "far: "+got.Remotes[0].Doubt)
		}
		if r, ok := c.S.Remotes.Get("far"); ok {
			said = append(said, Describe(c.S, r).Problem)
		}
		if text := strings.Join(slices.DeleteFunc(said, func(s string) bool { return s == "" }), ", "); text != test.want {
			t.Errorf("%s: %q, want %q", name, text, test.want)
		}
	}
}

func TestDataSurvivesOnlyOnAnotherNodeThatIsUp(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("db", `state { every = "1h" }`))
	snap := c.AddSnapshot("db", state.Snapshot{ID: "good", At: modeltest.Epoch})
	expect := func(want api.Survival) {
		t.Helper()
		if got := Status(c.S, c.Instance("db"), modeltest.Epoch).Survival; *got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	snap.Holders = []string{c.Instance("db").Node}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	expect(api.Survival{})
	for id, other := range c.S.Nodes.All() {
		if id == c.Instance("db").Node {
			continue
		}
		snap.Holders = append(snap.Holders, id)
		c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
		expect(api.Survival{Survives: true, Copy: "snapshot on " + other.Name, AsOf: snap.At})
		other.Down = true
		c.S.Nodes = c.S.Nodes.Set(id, other)
		expect(api.Survival{})
	}
}

func TestDataInSharedVolumesCountAsBackedUp(t *testing.T) {
	t.Parallel()
	s, shared := new(state.State), state.Bind{At: "/a", Shared: "data"}
	for name, binds := range map[string][]state.Bind{"shared": {shared}, "both": {shared, {At: "/b", Own: "b"}}, "none": nil} {
		var r state.Instance
		r.System, r.Service, r.Spec.Launch.Binds = "shop", name, state.BindsOf(binds)
		s.Instances = s.Instances.Set(name, r)
	}
	if got := backupCoverageWarnings(s); !strings.Contains(got[0], "no data to manage: shop/both, shop/none.") {
		t.Error(got)
	}
}
