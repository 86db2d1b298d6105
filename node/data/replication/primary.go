package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// primaryLoop is the control loop for a database server whose primary is on this node.
type primaryLoop struct {
	controlLoop
	lags []Lag // guarded by mu

	storedRule string // the last stored commit rule (which replicas a commit waits for), with its revision
	session    *primarySession
	tasks      sync.WaitGroup // slow work runs here, so that it never delays a new commit rule
	proposalMu sync.Mutex     // held while changes of the replicas' status are proposed
	unhealthy  atomic.Bool    // the primary is failing its health checks
}

// primarySession is a connection to the running primary, together with what has been observed through it.
type primarySession struct {
	engine.Senders
	streams        streamTracker
	slotsCheckedAt uint64          // the revision at which unused replication slots were last dropped
	barrier        walBarrier      // the most recent barrier: a WAL record written after the current commit rule took effect
	pending        chan walBarrier // receives the WAL barrier record that is being written; nil if none is
}

func (p *primaryLoop) run(ctx context.Context) {
	defer p.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.disconnect()
	p.tasks.Go(func() { p.monitorPrimaryHealth(ctx, p.checkHealth, &p.unhealthy) })
	for complaint := ""; ctx.Err() == nil; {
		s := p.cfg.Cluster.State()
		all := s.Replication.At(p.component)
		err := p.applyCommitRule(s)
		if all.Primary != p.cfg.Node {
			return // safe even if the new rule was not stored: the old rule makes commits wait for the promoted replica
		}
		if err == nil {
			err = p.checkReplicas(ctx, s)
		}
		next := time.Now().Add(p.pollInterval(all))
		if _, runs := reconcile.ReplicatedServer(s, p.component); err != nil {
			if err.Error() != complaint && !errors.Is(err, engine.ErrNotRunning) && ctx.Err() == nil {
				p.cfg.Log.Info("checking the replicas of a database server failed", "server", p.component, "err", err)
			}
			if complaint = err.Error(); !runs {
				next = time.Time{}
			}
			p.disconnect()
		} else if len(all.Replicas) == 0 && p.session.slotsCheckedAt == all.Revision {
			next = time.Time{}
			p.disconnect()
		}
		wait.Until(ctx, next, p.wake)
	}
}

// pollInterval returns the time until the replicas are next sampled. It is short while a replica is about to change its status.
func (p *primaryLoop) pollInterval(all state.Replication) time.Duration {
	changing := func(r state.Replica) bool {
		stalled := p.session.streams.observed[r.Node].Stalled
		return stalled < 2*reconcile.ReplicaTimeout && (stalled > 0 || r.Status != state.Sync)
	}
	if p.session != nil && slices.ContainsFunc(all.Replicas, changing) {
		return busyPollInterval
	}
	return idlePollInterval
}

func (p *primaryLoop) disconnect() {
	if p.session != nil {
		p.session.Close()
	}
	p.session = nil
	p.withLock(func() { p.lags = nil })
}

// applyCommitRule saves the commit rule at every revision, even if it is unchanged. Otherwise an outdated State could replace the rule after a reboot.
func (p *primaryLoop) applyCommitRule(s *state.State) error {
	all, exists := s.Replication.Get(p.component)
	rule, l := state.CommitRuleOf(s, p.component, p.cfg.Node), p.localServerCopy(p.component)
	now := fmt.Sprint(rule.Blocked, rule.Nodes, rule.Epoch, all.Revision)
	if !exists || now == p.storedRule {
		return nil
	}
	if _, err := l.WriteCommitRule(rule); err != nil {
		return err
	}
	if err := l.Reread(); err != nil {
		return err
	}
	p.storedRule = now
	return nil
}

// checkReplicas samples the replication streams, and proposes changes of the replicas' status.
func (p *primaryLoop) checkReplicas(ctx context.Context, s *state.State) error {
	brief, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all, l := s.Replication.At(p.component), p.localServerCopy(p.component)
	if p.session == nil {
		c, err := l.Senders(brief, engine.Primary)
		if err != nil {
			return err
		}
		p.session = &primarySession{Senders: c}
		if err := l.Reread(); err != nil { // the server may have missed a new commit rule while it was starting
			return err
		}
	}
	if p.unhealthy.Load() && len(reconcile.Successors(s, p.component)) > 0 {
		return nil // a stream that breaks now is the primary's fault, so keep the replica eligible for promotion
	}
	if file := l.Altered(); file != "" {
		return p.resetAlteredSettings(ctx, s, file)
	}
	c := p.session
	if c.slotsCheckedAt != all.Revision && c.Dismiss(brief, func() []string { return p.cfg.Cluster.State().Replication.At(p.component).Nodes() }) == nil {
		c.slotsCheckedAt = all.Revision
	}
	p.renewWALBarrier(ctx, s)
	sample, err := c.Sample(brief)
	if err != nil {
		return err
	}
	c.streams = c.streams.withSample(all, sample, c.barrier, time.Now())
	p.withLock(func() { p.lags = c.streams.lags(p.component) })
	if marks := reconcile.ReplicaMarks(s, p.component, p.cfg.Node, c.streams.observed, p.cfg.SoleVoter()); len(marks) > 0 && p.proposalMu.TryLock() {
		p.tasks.Go(func() {
			defer p.proposalMu.Unlock()
			for _, mark := range marks {
				_ = p.propose(ctx, mark) // a failed proposal is retried at the next poll
			}
		})
	}
	return nil
}

// renewWALBarrier writes a barrier (a WAL record after the current commit rule took effect) if a replica that is catching up needs one.
func (p *primaryLoop) renewWALBarrier(ctx context.Context, s *state.State) {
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
	result := make(chan walBarrier, 1)
	c.pending = result
	p.tasks.Go(func() {
		defer close(result)
		position, err := p.localServerCopy(p.component).Barrier(ctx, state.CommitRuleOf(s, p.component, p.cfg.Node))
		if err != nil {
			p.cfg.Log.Info("the setting for synchronous replication is not in effect yet", "server", p.component, "err", err)
			wait.For(ctx, idlePollInterval)
			return
		}
		result <- walBarrier{all.Revision, position}
		wait.Wake(p.wake)
	})
}

// resetAlteredSettings undoes settings that a client has changed. It first marks the replicas as out of sync: the reset erases the only evidence.
func (p *primaryLoop) resetAlteredSettings(ctx context.Context, s *state.State, file string) error {
	if err := p.Distrust(ctx, p.component); err != nil {
		return err
	}
	server, err := p.localDatabaseServer(ctx, s, p.component)
	if err == nil {
		err = server.ResetAltered()
	}
	if err == nil {
		p.emitEvent(api.EventReplica, p.component, "%s was emptied: put PostgreSQL's settings into the service's definition instead", file)
	}
	return err
}

// Distrust marks all replicas as Async (out of sync) if this node is the primary. Call it before changing the primary's data outside its WAL.
func (m *Manager) Distrust(ctx context.Context, component string) error {
	if all := m.cfg.Cluster.State().Replication.At(component); all.Primary == m.cfg.Node {
		for _, r := range all.Replicas {
			if err := m.markReplicaOutOfSync(ctx, component, r); err != nil {
				return fmt.Errorf("record that the replicas are out of date: %w", err)
			}
		}
	}
	return nil
}

func (m *Manager) localDatabaseServer(ctx context.Context, s *state.State, component string) (engine.Server, error) {
	server, _ := reconcile.ReplicatedServer(s, component)
	if server.Key == "" {
		return nil, errors.New("the database server is not deployed")
	}
	in, err := m.cfg.Instance(ctx, s, server)
	if err != nil {
		return nil, err
	}
	return m.moduleFor(component).Server(ctx, in)
}
