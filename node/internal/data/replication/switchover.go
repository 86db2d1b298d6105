package replication

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// primaryPatience is how long a move waits to be named as a replica, or for a primary that does not answer. Then it goes by snapshot.
	primaryPatience = 30 * time.Second
	// confirmPatience is the time for the leader to notice a dead target, and to call the move off.
	confirmPatience = 10 * time.Second
)

// AwaitSync returns when this node can take a server over by a switchover, or when that is impossible. It fails if the replica has a problem.
func (m *Manager) AwaitSync(ctx context.Context, component string) error {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, idlePoll, changed) {
		s, unanswered := m.cfg.Cluster.State(), began
		m.locked(func() {
			if r := m.replicas[component]; r != nil {
				unanswered = r.unanswered
			}
		})
		all := s.Replication.At(component)
		switch me, _ := all.Replica(m.cfg.Node); {
		case !reconcile.MaySwitchOver(s, component, m.cfg.Node):
			return nil
		case me.Status == state.Sync:
			if err := m.checkpointBoth(ctx, all.Primary, component); err != nil {
				m.cfg.Log.Info("cannot write a checkpoint before a switchover", "server", component, "err", err) // that only lengthens the pause
			}
			return ctx.Err()
		case !unanswered.IsZero() && time.Since(unanswered) > primaryPatience:
			return nil
		case me.Problem != "":
			return errors.New(me.Problem)
		}
	}
	return ctx.Err()
}

// checkpointBoth leaves both servers little to write when they shut down. The second round writes what came during the first.
func (m *Manager) checkpointBoth(ctx context.Context, primary, component string) error {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	for _, kind := range []questionKind{askSwitchover, askCheckpoint} {
		a, err := m.ask(ctx, primary, checkpointTimeout, Question{Kind: kind, Component: component})
		if err == nil {
			err = m.member(component).CheckpointAt(ctx, a.Checkpoint)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// confirm returns nil if this node's replica has all WAL of a primary that was shut down.
func (m *Manager) confirm(ctx context.Context, s *state.State, q Question) error {
	l := m.member(q.Component)
	if lineage, err := l.Lineage(); err != nil || lineage != q.Lineage {
		return errors.Join(errors.New("the replica does not have the same data as the primary"), err)
	}
	m.reserve(ctx, s, q.Component)
	return l.AwaitShutdown(ctx, q.Shutdown)
}

// Successor returns the node that can have the data of a stopped primary without a snapshot; "" = none. Data that were not shut down
// cleanly may be damaged, so their primary is deposed if a replica can take its place. Then replaced is true.
func (m *Manager) Successor(ctx context.Context, r state.Instance, in activate.Instance) (to string, replaced bool) {
	q, unclean := m.shutdownOf(ctx, r.CustodyKey(), in)
	var err error
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, busyPoll) {
		s := m.cfg.Cluster.State()
		to, target := state.SwitchoverTo(s, s.Instances.At(r.Key)), state.MovesTo(s, r.InstanceSpec)
		_, named := s.Replication.At(r.CustodyKey()).Replica(target)
		_, runs := reconcile.ReplicatedServer(s, r.CustodyKey())
		all, held := s.Replication.At(r.CustodyKey()), s.Custody.At(r.CustodyKey())
		keepsData := held.Wanted == "" && held.Next == "" && runs && !r.IsSaver()
		canBeDeposed := s.Version >= state.DeposalVersion && target != "" && len(reconcile.Successors(s, r.CustodyKey())) > 0
		switch {
		case all.Primary != "" && all.Primary != m.cfg.Node:
			return "", true
		case to == m.cfg.Node:
			return to, false
		case keepsData && canBeDeposed && (unclean != nil || all.Behind):
			if all.Failure == "" {
				_ = m.reportPrimary(ctx, s, state.ReportPrimary{Component: r.CustodyKey(), Cause: state.PrimaryFaulty, Failure: "it was stopped to hand over to a replica, but was not shut down cleanly"}) // each round tries
			}
		case !keepsData || !named && !s.Nodes.At(target).Down:
			return "", false
		case unclean != nil || time.Since(began) > confirmPatience:
			m.emit(api.EventReplica, r.CustodyKey(), "the database server moves to %s through a snapshot instead of a switchover: %v", s.NodeName(target), cmp.Or(unclean, err, errors.New("the replica on that node is not in sync")))
			return "", false
		case to != "":
			if _, err = m.ask(ctx, to, requestTimeout/2, q); err == nil {
				return to, false
			}
		}
	}
	return "", false
}

// shutdownOf returns the question for the last record of a stopped primary.
func (m *Manager) shutdownOf(ctx context.Context, component string, in activate.Instance) (Question, error) {
	server, err := m.module(component).Server(ctx, in)
	if err != nil {
		return Question{}, err
	}
	last, err := server.Shutdown(ctx)
	if err != nil {
		return Question{}, err
	}
	lineage, err := server.Lineage()
	return Question{Kind: askConfirm, Component: component, Lineage: lineage, Shutdown: last}, err
}

// HandedOver follows the report of a switchover. If the log has accepted it, the data here become a replica's: they have nothing of their own.
func (m *Manager) HandedOver(ctx context.Context, component string, in activate.Instance, to string) {
	if to == m.cfg.Node {
		return
	}
	if err := m.demote(ctx, component, in, to); err != nil { // a replica's pass does it, or gc saves a stray
		m.cfg.Log.Info("cannot demote a former primary", "server", component, "err", err)
	}
}

func (m *Manager) demote(ctx context.Context, component string, in activate.Instance, successor string) error {
	defer m.Exclude(component)()
	s := m.cfg.Cluster.State()
	if s.Replication.At(component).Primary != successor {
		return nil
	}
	server, err := m.module(component).Server(ctx, in)
	if err != nil {
		return err
	}
	if role, err := server.Role(); err != nil || role != engine.Primary {
		return err
	}
	return server.Demote(state.CommitRuleOf(s, component, m.cfg.Node))
}
