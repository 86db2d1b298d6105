package replication

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWatchReportsWhatLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.Sync("n2")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		p := &primaryLoop{controlLoop: s.n1.manager.newControlLoop(s.component)}
		go p.monitorPrimaryHealth(ctx, p.checkHealth, &p.unhealthy)
		for _, step := range []struct {
			fault string
			lasts time.Duration
			want  string
		}{{"down", 8 * time.Second, ""}, {"", time.Minute, ""}, {"down", 8 * time.Second, ""}, {"down", 5 * time.Second, "down"}, {"", 6 * time.Second, ""}} {
			s.mu.Lock()
			s.n1.vitals = state.Vitals{Fault: step.fault}
			s.mu.Unlock()
			time.Sleep(step.lasts)
			if got := s.n1.State().Replication.At(s.component).Failure; got != step.want {
				t.Fatalf("after %+v the failure is %q", step, got)
			}
		}
	})
}

func TestWatchTriesASickDiskItself(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		takes time.Duration
		err   error
		want  string
	}{
		"slow":   {takes: 12 * time.Second},
		"stalls": {takes: time.Hour, want: "the primary's disk does not answer"},
		"fails":  {err: syscall.EIO, want: "its disk fails"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.Sync("n2")
			s.n1.manager.cfg.Sick = func() bool { return true }
			s.n1.manager.syncDir = func(string) error { wait.For(t.Context(), c.takes); return c.err }
			p := &primaryLoop{controlLoop: s.n1.manager.newControlLoop(s.component)}
			go p.monitorPrimaryHealth(t.Context(), p.checkHealth, &p.unhealthy)
			time.Sleep(30 * time.Second)
			if got := s.n1.State().Replication.At(s.component).Failure; got != c.want {
				t.Errorf("%s: the failure is %q", name, got)
			}
		})
	}
}

func TestBeforeStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		arrange      func(*site)
		steps, fails string
	}{
		"the replica has no more": {func(*site) {}, "ask-copy", ""},
		"the replica has more":    {func(s *site) { s.n2.flushed++ }, "ask-copy", "lost WAL that the replica on n2 has"},
		"it has other data":       {func(s *site) { s.n2.flushed, s.n2.lineage = 999, "other" }, "ask-copy", ""},
		"it does not answer":      {func(s *site) { s.n1.failing = []string{"ask-copy"} }, "ask-copy branch-1", ""},
		"the server runs":         {func(s *site) { s.n1.running, s.n2.flushed = true, 999 }, "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.Sync("n2")
			c.arrange(s)
			began := time.Now()
			err := s.n1.manager.BeforeStart(t.Context(), s.component, activate.Instance{})
			steps := strings.Join(s.n1.steps[max(0, len(s.n1.steps)-2):], " ")
			if steps != c.steps || (err != nil) != (c.fails != "") || err != nil && !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: steps %q, %v", name, steps, err)
			}
			if waited := time.Since(began) >= reconcile.ComparePatience; waited != strings.Contains(steps, "branch") || s.record().Behind != (err != nil) {
				t.Errorf("%s: waited: %v; %+v", name, waited, s.record())
			}
		})
	}
}

func TestReplicaThatHadMoreIsSaved(t *testing.T) {
	t.Parallel()
	n := newSite(t).n2
	n.diagnosis = engine.Diagnosis{Remedy: engine.Clone, Related: true, HadMore: true}
	if got := n.pass(); !strings.HasSuffix(got, "save-lost clone") {
		t.Error(got)
	}
}

func TestReplicaWithUnreadableDataIsRestarted(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Sync("n2")
	s.n2.diagnosis = engine.Diagnosis{Remedy: engine.Follow, Unreadable: errInjected}
	for pass := 1; pass <= maxStandbyFailuresUnreported; pass++ {
		steps, problem := s.n2.pass(), s.record().Replicas[0].Problem
		if proven := pass == maxStandbyFailuresUnreported; strings.HasSuffix(steps, "stop") != proven || (problem != "") != proven {
			t.Errorf("pass %d: %q, with the problem %q", pass, steps, problem)
		}
	}
}
