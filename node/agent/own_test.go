package agent

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/reports"
)

// While packages come and go, what Next is told to be here is here.
func TestPackagesComeAndGo(t *testing.T) {
	t.Parallel()
	dir, aside := t.TempDir(), t.TempDir()
	const tree = "abc"
	o := newOwn("n1", dir)
	s := &state.State{}
	s.Systems = s.Systems.Set("default", state.System{Name: "default"})
	s.Instances = s.Instances.Set("n1/web", state.Instance{Phase: state.Planned,
		InstanceSpec: state.InstanceSpec{Key: "n1/web", System: "default", Service: "web", Node: "n1", Spec: state.Spec{Package: tree}}})
	state.Reindex(s)
	there := func() bool { _, err := os.Stat(filepath.Join(dir, tree)); return err == nil }
	var wg sync.WaitGroup
	wg.Go(func() {
		for range 500 {
			if err := os.Mkdir(filepath.Join(dir, tree), 0o700); err != nil && !os.IsExist(err) {
				t.Error(err)
			}
			o.take(s, nil)
		}
	})
	wg.Go(func() {
		for range 500 {
			if _, err := o.movePackage(tree, filepath.Join(aside, tree), func() bool { return false }); err != nil {
				t.Error(err)
			}
			if o.mu.Lock(); o.laidOut[tree] && !there() {
				t.Error("a package is gone that should be here")
			}
			o.mu.Unlock()
			_ = os.Remove(filepath.Join(aside, tree))
		}
	})
	wg.Wait()
	if gone, err := o.movePackage(tree, filepath.Join(aside, tree), func() bool { return true }); gone || err != nil {
		t.Errorf("a package that is needed: gone %v, %v", gone, err)
	}
	if o.take(s, nil); o.forNext(s, false).Packages[tree] != there() {
		t.Error("the agent is wrong about what is here")
	}
}

// What is over is no trouble any more, and is only counted; what goes on is.
func TestTroubleEnds(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.Instances = s.Instances.Set("n1/web", state.Instance{Phase: state.Active, InstanceSpec: state.InstanceSpec{Key: "n1/web", Node: "n1"}})
	for name, k := range map[string]struct {
		deaths  int
		runs    time.Duration // 0: it does not run
		trouble bool
	}{
		"it died once, and runs":                {1, time.Second, false},
		"it died twice, and has just started":   {2, time.Second, true},
		"it died twice, and has run for a time": {2, time.Minute, false},
		"it does not run":                       {1, 0, true},
	} {
		o := newOwn("n1", "")
		o.seen = map[string]reconcile.Process{"n1/web": {Running: k.runs > 0, Since: time.Now().Add(-k.runs)}}
		o.met["n1/web"] = true
		o.starts["n1/web"] = activate.Running{Attempt: 7<<tryBits + k.deaths}
		o.failures["n1/web"] = reconcile.Failure{Attempts: k.deaths, At: time.Now(), Reason: "killed"}
		if got := o.observed(s)["n1/web"]; (got.Trouble != "") != k.trouble || got.Restarts != k.deaths || got.Next.IsZero() != (k.runs > 0) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// Only what crashes under one claim starts again at once, and only the first time.
func TestPausesAfterExits(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		onDemand *state.OnDemand
		ran      time.Duration
		want     []time.Duration
	}{
		"a crash loop":     {nil, time.Second, []time.Duration{0, time.Second, 2 * time.Second}},
		"rare crashes":     {nil, time.Hour, []time.Duration{0, 0}},
		"it can be called": {&state.OnDemand{}, time.Second, []time.Duration{time.Second}},
	} {
		o, s := newOwn("n1", ""), &state.State{}
		s.Instances = s.Instances.Set("n1/web", state.Instance{Phase: state.Active, InstanceSpec: state.InstanceSpec{Key: "n1/web", Node: "n1", OnDemand: k.onDemand}})
		for i, want := range k.want {
			exit := activate.Exit{Code: 1, At: time.Now(), After: k.ran}
			o.take(s, []look{{running: []activate.Running{{ID: "n1/web", Attempt: i + 1, Exit: &exit}}}})
			if got := o.failure("n1/web").Again().Sub(exit.At); got != want {
				t.Errorf("%s: %v after exit %d, want %v", name, got, i+1, want)
			}
		}
	}
}

// The batcher waits for a step that is about to begin, but not for one that is far off.
func TestDueStepIsComing(t *testing.T) {
	t.Parallel()
	o := newOwn("n1", t.TempDir())
	for due, want := range map[time.Time]int{{}: 0, time.Now().Add(reports.Beat / 2): 1, time.Now().Add(time.Hour): 0} {
		if o.setDue(due); o.toReport() != want {
			t.Errorf("due at %v: %d reports are coming, want %d", due, o.toReport(), want)
		}
	}
}
