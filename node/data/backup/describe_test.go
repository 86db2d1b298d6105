package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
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
		if got.LastVerified == nil || got.LastProven != nil {
			t.Errorf("%s: without a drill it was verified at %v, and proven at %v", name, got.LastVerified, got.LastProven)
		}
		problems := health.Problems(c.S, health.Observations{Now: now, Systems: map[string]health.Wanted{"default": {}}})
		if !slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.BackupTooOld && p.Service == "db" }) {
			t.Errorf("%s: %+v", name, problems)
		}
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
