package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// primary is the loop of a server whose custody is here.
type primary struct {
	loop
	lags []Lag // guarded by mu

	ruled   string // the rule that was stored last, with its revision
	session *session
	tasks   sync.WaitGroup // whatever may take long, so that a new rule never waits
	marking sync.Mutex     // held while marks are proposed
	falters atomic.Bool    // see watch
}

// session is what is known of one run of the server.
type session struct {
	engine.Senders
	streams   streams
	dismissed uint64       // the revision for which the slots were checked
	barrier   barrier      // the last one
	pending   chan barrier // gets the one under way; nil: none is
}

func (p *primary) run(ctx context.Context) {
	defer p.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.disconnect()
	p.tasks.Go(func() { p.watch(ctx, p.vitals, &p.falters) })
	for complaint := ""; ctx.Err() == nil; {
		s := p.cfg.Cluster.State()
		all := s.Replication.At(p.component)
		err := p.applyRule(s)
		if all.Primary != p.cfg.Node {
			return // if the rule was not stored, the old one still waits for the replica that was promoted
		}
		if err == nil {
			err = p.observe(ctx, s)
		}
		next := time.Now().Add(p.pause(all))
		if _, runs := reconcile.ReplicatedServer(s, p.component); err != nil {
			if err.Error() != complaint && !errors.Is(err, engine.ErrNotRunning) && ctx.Err() == nil {
				p.cfg.Log.Info("checking the replicas of a database server failed", "server", p.component, "err", err)
			}
			if complaint = err.Error(); !runs {
				next = time.Time{}
			}
			p.disconnect()
		} else if len(all.Replicas) == 0 && p.session.dismissed == all.Revision {
			next = time.Time{}
			p.disconnect()
		}
		wait.Until(ctx, next, p.wake)
	}
}

// pause is short while a replica is about to change its status.
func (p *primary) pause(all state.Replication) time.Duration {
	changing := func(r state.Replica) bool {
		stalled := p.session.streams.observed[r.Node].Stalled
		return stalled < 2*reconcile.ReplicaTimeout && (stalled > 0 || r.Status != state.Sync)
	}
	if p.session != nil && slices.ContainsFunc(all.Replicas, changing) {
		return busyPoll
	}
	return idlePoll
}

func (p *primary) disconnect() {
	if p.session != nil {
		p.session.Close()
	}
	p.session = nil
	p.locked(func() { p.lags = nil })
}

// applyRule stores the rule at each revision, even an equal one. Else a State from in between could replace it after a reboot.
func (p *primary) applyRule(s *state.State) error {
	all, exists := s.Replication.Get(p.component)
	rule, l := state.CommitRuleOf(s, p.component, p.cfg.Node), p.member(p.component)
	now := fmt.Sprint(rule.Blocked, rule.Nodes, rule.Epoch, all.Revision)
	if !exists || now == p.ruled {
		return nil
	}
	if _, err := l.WriteCommitRule(rule); err != nil {
		return err
	}
	if err := l.Reread(); err != nil {
		return err
	}
	p.ruled = now
	return nil
}

// observe samples the streams, and proposes what follows from them.
func (p *primary) observe(ctx context.Context, s *state.State) error {
	brief, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all, l := s.Replication.At(p.component), p.member(p.component)
	if p.session == nil {
		c, err := l.Senders(brief, engine.Primary)
		if err != nil {
			return err
		}
		p.session = &session{Senders: c}
		if err := l.Reread(); err != nil { // a server that was starting may have missed a rule
			return err
		}
	}
	if p.falters.Load() && len(reconcile.Successors(s, p.component)) > 0 {
		return nil // a stream that breaks now is the primary's fault, and must not cost it its successor
	}
	if file := l.Altered(); file != "" {
		return p.repair(ctx, s, file)
	}
	c := p.session
	if c.dismissed != all.Revision && c.Dismiss(brief, func() []string { return p.cfg.Cluster.State().Replication.At(p.component).Nodes() }) == nil {
		c.dismissed = all.Revision
	}
	p.renewBarrier(ctx, s)
	sample, err := c.Sample(brief)
	if err != nil {
		return err
	}
	c.streams = c.streams.add(all, sample, c.barrier, time.Now())
	p.locked(func() { p.lags = c.streams.lags(p.component) })
	if marks := reconcile.ReplicaMarks(s, p.component, p.cfg.Node, c.streams.observed, p.cfg.SoleVoter()); len(marks) > 0 && p.marking.TryLock() {
		p.tasks.Go(func() {
			defer p.marking.Unlock()
			for _, mark := range marks {
				_ = p.propose(ctx, mark) // each sample tries
			}
		})
	}
	return nil
}

// renewBarrier gets a barrier for the stored rule, which is that of s, if a replica that catches up has none.
func (p *primary) renewBarrier(ctx context.Context, s *state.State) {
	c, all := p.session, s.Replication.At(p.component)
	select {
	case c.barrier = <-c.pending:
		c.pending = nil
	default:
	}
	lacks := func(r state.Replica) bool { return r.Status == state.CatchingUp && r.Revision > c.barrier.revision }
	if c.pending != nil || !slices.ContainsFunc(all.Replicas, lacks) {
		return
	}
	result := make(chan barrier, 1)
	c.pending = result
	p.tasks.Go(func() {
		defer close(result)
		position, err := p.member(p.component).Barrier(ctx, state.CommitRuleOf(s, p.component, p.cfg.Node))
		if err != nil {
			p.cfg.Log.Info("the setting for synchronous replication is not in effect yet", "server", p.component, "err", err)
			wait.For(ctx, idlePoll)
			return
		}
		result <- barrier{all.Revision, position}
		signal(p.wake)
	})
}

// repair undoes a client's settings. The replicas leave the record first, because the altered file is the only evidence.
func (p *primary) repair(ctx context.Context, s *state.State, file string) error {
	if err := p.Distrust(ctx, p.component); err != nil {
		return err
	}
	server, err := p.open(ctx, s, p.component)
	if err == nil {
		err = server.ResetAltered()
	}
	if err == nil {
		p.emit(api.EventReplica, p.component, "%s was emptied: put PostgreSQL settings into the model instead", file)
	}
	return err
}

// Distrust marks all replicas as Async, if the primary is here. That must precede a change of its data that is not in its WAL.
func (m *Manager) Distrust(ctx context.Context, component string) error {
	if all := m.cfg.Cluster.State().Replication.At(component); all.Primary == m.cfg.Node {
		for _, r := range all.Replicas {
			if err := m.markAsync(ctx, component, r); err != nil {
				return fmt.Errorf("record that the replicas are out of date: %w", err)
			}
		}
	}
	return nil
}

// open returns a component's server, as it would run here.
func (m *Manager) open(ctx context.Context, s *state.State, component string) (engine.Server, error) {
	server, _ := reconcile.ReplicatedServer(s, component)
	if server.Key == "" {
		return nil, errors.New("the database server is not deployed")
	}
	in, err := m.cfg.Instance(ctx, s, server)
	if err != nil {
		return nil, err
	}
	return m.module(component).Server(ctx, in)
}
