package replication

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// runPrimary runs the loop of n1 for a span of synctest's time.
func (s *site) runPrimary(span time.Duration) {
	ctx, cancel := context.WithTimeout(s.t.Context(), span)
	defer cancel()
	s.n1.manager.Run(ctx)
}

func TestReplicaIsInSyncOnlyPastABarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.n2.streaming = true
		s.runPrimary(time.Minute)
		s.wantStatus("short of the barrier", state.CatchingUp)
		s.n2.flushed++
		for _, step := range []string{"rule", "reread", "barrier"} {
			s.n1.failing = []string{step}
			s.runPrimary(time.Minute)
			s.wantStatus("without "+step, state.CatchingUp)
		}
		s.n1.failing = nil
		s.runPrimary(time.Minute)
		s.wantStatus("past the barrier", state.Sync)
	})
}

func TestCommitsWaitUntilTheLogGivesUpAReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.Sync("n2")
		s.n1.failing = []string{"mark-async"}
		if s.runPrimary(time.Minute); !slices.Equal(s.n1.rule.Nodes, []string{"id-n2"}) {
			t.Errorf("without a quorum: %+v", s.n1.rule)
		}
		s.n1.failing = nil
		if s.runPrimary(time.Minute); len(s.n1.rule.Nodes) > 0 || s.n1.rule.Blocked {
			t.Errorf("with a quorum: %+v", s.n1.rule)
		}
		s.wantStatus("without a stream", state.Async)
	})
}

func TestFormerPrimaryBlocksCommits(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Sync("n2")
	s.Fenced("n1")
	s.Promote("n2")
	p := &primaryLoop{controlLoop: s.n1.manager.newControlLoop(s.component)}
	if p.run(t.Context()); !s.n1.rule.Blocked {
		t.Errorf("its rule: %+v", s.n1.rule)
	}
}

func TestAlteredRuleStaysAsEvidence(t *testing.T) {
	t.Parallel()
	for failing, want := range map[string]string{"mark-async": "rule mark-async", "nothing": "rule mark-async reset"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.Sync("n2")
			s.n1.altered, s.n1.failing = "auto.conf", []string{failing}
			s.runPrimary(busyPollInterval / 2)
			got := strings.Join(s.n1.steps, " ")
			if !strings.HasPrefix(got, want) || strings.Contains(got, "reset") != strings.Contains(want, "reset") {
				t.Errorf("when %s fails: %s", failing, got)
			}
		})
	}
}

func TestOnlyAReplicaGetsAnOffer(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	if _, err := s.n1.manager.Answer(t.Context(), "id-n3", Question{Kind: askConnectionOffer, Component: s.component}); err == nil || len(s.n1.steps) > 0 {
		t.Errorf("steps %q: %v", s.n1.steps, err)
	}
}

func TestSwitchoverNeedsTheLastRecord(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		arrange   func(*site)
		successor string
	}{
		"the replica has it":             {func(*site) {}, "id-n2"},
		"it lacks it":                    {func(s *site) { s.n2.flushed-- }, ""},
		"it has other data":              {func(s *site) { s.n2.lineage = "other" }, ""},
		"its lineage is unreadable":      {func(s *site) { s.n2.failing = []string{"lineage"} }, ""},
		"it does not answer":             {func(s *site) { s.n1.failing = []string{"ask-confirm"} }, ""},
		"unclean, and no replica is fit": {func(s *site) { s.n1.failing = []string{"shutdown"}; s.Sick("n2", "disk full") }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.Sync("n2")
			old := s.Instance("pg")
			s.Deploy(modeltest.ServerOn("n2", "replicas = 1"))
			c.arrange(s)
			if got, replaced := s.n1.manager.Successor(t.Context(), old, activate.Instance{}); got != c.successor || replaced {
				t.Errorf("%s: successor %q, want %q", name, got, c.successor)
			}
		})
	}
}

func TestDamagedPrimaryDoesNotMoveBySnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.Sync("n2")
		old := s.Instance("pg")
		s.Deploy(modeltest.ServerOn("n2", "replicas = 1"))
		s.n1.failing = []string{"shutdown"}
		time.AfterFunc(time.Minute, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.Decide()
			s.Promote("n2")
		})
		if to, replaced := s.n1.manager.Successor(t.Context(), old, activate.Instance{}); to != "" || !replaced {
			t.Errorf("successor %q, replaced: %v", to, replaced)
		}
	})
}

func TestPrimaryIsDemotedOnlyAfterItsHandOver(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	demoted := func(failing ...string) bool {
		s.n1.failing = failing
		s.n1.manager.HandedOver(t.Context(), s.component, activate.Instance{}, "id-n2")
		return slices.Contains(s.n1.steps, "demote")
	}
	if demoted() {
		t.Fatal("demoted, although the log has refused the switchover")
	}
	s.S = s.S.WithPrimary(s.component, "id-n2")
	if demoted("open") || demoted("role") {
		t.Fatalf("demoted after a failure of %s", s.n1.failing)
	}
	if !demoted() {
		t.Error("not demoted")
	}
}
