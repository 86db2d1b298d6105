package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// This file has the words of stories. Each begins and ends with a site at rest.

func (s *site) db() state.Instance {
	r, err := reconcile.StateInstance(s.state(), "default", "db")
	succeeds(s.t, err)
	return r
}

func (s *site) holder() *machine { return s.machine(s.db().Node) }

func (s *site) intent() state.Intent {
	in, _ := s.state().Intent("default", s.state().Systems.At("default").Intent)
	return in
}

// settle runs until the fault is over, the service takes writes, and the agents' periodic work finds nothing to do.
func (s *site) settle() {
	s.t.Helper()
	s.stirred = time.Now()
	isReturning := func(m *machine) bool { return m.answers() && s.state().Nodes.At(m.id).Down }
	s.runUntil("a site at rest", func() bool {
		isQuiet := s.mend == nil && time.Since(s.stirred) > keepEvery+siteTick && !slices.ContainsFunc(s.machines, isReturning)
		return isQuiet && s.intent().Outcome.Final() && s.ledger.checkHolder() == s.holder()
	})
	s.ledger.checkCopies()
	s.ledger.write()
	s.ledger.returns = nil
}

// insist repeats an attempt that the fault has hit. Any other must succeed.
func (s *site) insist(attempt func() error) {
	s.t.Helper()
	wasToCome := len(s.passed) < s.strike.at
	err := attempt()
	if wasHit := wasToCome && len(s.passed) >= s.strike.at; err != nil && wasHit {
		s.note("the owner tries again: %v", err)
		err = attempt()
	}
	succeeds(s.t, err)
}

func (s *site) deploy(m diff.Manifest, source state.Source) error {
	draft := diff.Draft{ID: fmt.Sprint("p", s.state().Index), Kind: state.KindDeploy, Source: source, At: time.Now()}
	s.commit("owner", diff.Diff(s.state(), "default", m).Commands(draft))
	number := s.intent().Number
	s.settle()
	if in, _ := s.state().Intent("default", number); in.Outcome != state.Settled {
		return fmt.Errorf("%s: %s", in.Outcome, in.Reason)
	}
	return nil
}

// pin deploys the model with db on any of the nodes.
func (s *site) pin(nodes ...string) {
	text := s.model + modeltest.Pin(`db = ["`+strings.Join(nodes, `", "`)+`"]`)
	s.insist(func() error { return s.deploy(s.log.MustCompose(text), modeltest.Source(text)) })
	if !slices.Contains(nodes, s.holder().name) {
		s.t.Fatalf("db is on %s, want %v", s.holder(), nodes)
	}
}

func (s *site) snapshot() state.Snapshot {
	var taken Taken
	s.insist(func() error {
		r := s.db()
		before := s.ledger.served
		err := s.holder().request(func(ctx context.Context, a *Agent) (err error) {
			taken, err = a.TakeSnapshot(ctx, r, "by request")
			return err
		})
		if err == nil && len(before.without(s.ledger.inSnapshot(taken.Snapshot))) > 0 {
			s.t.Fatal("the snapshot lacks writes from before its request")
		}
		s.settle()
		return err
	})
	return taken.Snapshot
}

// restore goes back to the first snapshot.
func (s *site) restore() {
	s.insist(func() error {
		p, err := reconcile.PlanRestore(s.state(), reconcile.RestoreRequest{System: "default", Service: "db", Generation: 1})
		succeeds(s.t, err)
		later := s.ledger.served.without(s.ledger.inSnapshot(p.Source))
		s.ledger.mayReturnTo(p.Source)
		err = s.carryOut(p)
		if err == nil && !slices.Equal(later.without(s.ledger.served), later) {
			s.t.Fatalf("the restore has succeeded, but the service still has some of %v", later)
		}
		return err
	})
}

func (s *site) carryOut(p reconcile.RestorePlan) error {
	m, diags := p.Compose(parsed.Model, s.state(), s.intent())
	if diags.HasErrors() {
		return errors.New(diags.Error())
	}
	return s.deploy(m, s.intent().Source)
}

// loseHolder has the holder suffer an outage until the service has been taken over.
func (s *site) loseHolder(o outage) {
	old := s.holder()
	o.begin(old)
	s.runUntil("a take-over", func() bool { return s.holder() != old })
	s.settle()
	o.end(old)
	s.settle()
}

// shutDown ends a machine in order. A fault may cut that short.
func (m *machine) shutDown() {
	s := m.site
	l := m.agent.Load()
	_ = m.request(func(ctx context.Context, a *Agent) error {
		l.endLoops()
		h := a.Handover(20 * time.Second)
		if err := h.StopAll(ctx); err != nil {
			return err
		}
		_, err := l.Propose(ctx, state.SwitchOff{ID: m.id, Epoch: l.State().Nodes.At(m.id).Epoch, Saved: h.Await(ctx)})
		return err
	})
	s.runUntil("the end of the fault", func() bool { return s.mend == nil })
	m.powerOff()
}

// loseHolderInOrder loses no write, unless a fault strikes. State then tells of it.
func (s *site) loseHolderInOrder() {
	before := s.ledger.served
	s.loseHolder(outage{(*machine).shutDown, (*machine).startAgent})
	isTold := slices.ContainsFunc(s.state().LossesOf(s.db().CustodyKey()), func(l state.Loss) bool { return !l.Clean })
	missing := before.without(s.ledger.served)
	if len(missing) > 0 && !isTold {
		s.t.Fatalf("nothing tells of the writes %v", missing)
	}
	if s.strike.at == 0 && s.state().Losses.Len() > 0 {
		s.t.Fatal("an orderly shutdown has left a loss")
	}
}

func (s *site) collect(node string) {
	s.insist(func() error {
		err := s.machine(node).request(func(ctx context.Context, a *Agent) error {
			_, _, err := a.Garbage.Run(ctx, api.GCRequest{System: "default"})
			return err
		})
		s.settle()
		return err
	})
}
