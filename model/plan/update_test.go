package plan_test

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
)

// TestEverybodyProvesItself: a worker that nobody calls may die two seconds after its start, too. Only what is done may end.
func TestEverybodyProvesItself(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("worker", "") + modeltest.Service("web", modeltest.Port) + modeltest.Service("nightly", "on_demand {\n every = \"24h\"\n}"))
	for service, want := range map[string]time.Duration{"worker": plan.DefaultSteady, "web": plan.DefaultSteady, "nightly": 0} {
		if r := c.S.ServiceInstances("default", service)[0]; r.Update == nil || r.Update.Steady != want {
			t.Errorf("%s is to be well for %+v, not %v", service, r.Update, want)
		}
	}
}

// TestLockReachesWhatRuns: a lock is deployed ahead of the upgrade that needs it, so the running instance must get it.
func TestLockReachesWhatRuns(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("web", modeltest.Port))
	before := c.S.ServiceInstances("default", "web")[0]
	locked := modeltest.Service("web", modeltest.Port+"\nupdate {\n lock = [\"ask\"]\n drain = \"1m\"\n}")
	c.Run(locked)
	now := c.S.ServiceInstances("default", "web")
	if u := now[0].Update; len(now) != 1 || now[0].Key != before.Key || !slices.Equal(u.Lock, []string{"ask"}) || u.Drain != time.Minute {
		t.Errorf("%d instances; %s became %s with %+v", len(now), before.Key, now[0].Key, u)
	}
	if len(before.Update.Lock) > 0 {
		t.Error("the State before has changed, too")
	}
	if p := c.Plan(locked); !p.Empty() {
		t.Errorf("the same model once more: %+v", p.Changes)
	}
	back, diags := plan.ComposeRollback(c.S, "default", 1, nil)
	if rules := diff.Diff(c.S, "default", back).StopRules; diags.HasErrors() || len(rules) != 1 || rules[0].Lock != nil || rules[0].Drain != plan.DefaultDrain {
		t.Errorf("a rollback sets %+v: %v", rules, diags)
	}
}

func TestExclusiveIsAReason(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("worker", ""))
	p := c.Plan(modeltest.Service("worker", "exclusive = true"))
	if len(p.Changes) != 1 || !slices.Equal(p.Changes[0].Reasons, []string{"exclusive changed to true"}) {
		t.Errorf("%+v", p.Changes)
	}
}
