package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/pgserver"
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
	replayPoll      = 2 * time.Millisecond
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
				m.cfg.Log.Info("no checkpoint ahead of a switchover", "server", component, "err", err) // that only lengthens the pause
			}
			return ctx.Err()
		case me.Problem != "":
			return errors.New(me.Problem)
		case !unanswered.IsZero() && time.Since(unanswered) > primaryPatience:
			return nil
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
			err = awaitReplay(ctx, m.cfg.Layout(component), a.Checkpoint, false)
		}
		if err == nil {
			_, err = m.cfg.Layout(component).Ask(ctx, "CHECKPOINT")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitReplay waits for a standby to reach a position. It replays only whole records, and only those that it has flushed.
// If it is urgent, queries may not delay that.
func awaitReplay(ctx context.Context, l pgserver.Layout, position pgserver.Position, urgent bool) error {
	for began := time.Now(); ; wait.For(ctx, min(replayPoll+time.Since(began)/10, idlePoll)) {
		switch replay, err := l.Replay(ctx); {
		case err != nil || replay.Position >= position:
			return err
		case replay.Starved && !replay.Streaming && time.Since(began) > idlePoll:
			return errors.New("the standby lacks WAL")
		case urgent:
			_ = l.EndQueries(ctx) // the next round tells whether the standby answers
		}
	}
}

// confirm returns nil if this node's replica has all WAL of a primary that was shut down.
func (m *Manager) confirm(ctx context.Context, s *state.State, q Question) error {
	l := m.cfg.Layout(q.Component)
	if lineage, err := l.Lineage(); err != nil || lineage != q.Lineage {
		return errors.Join(errors.New("the replica has other data"), err)
	}
	m.reserve(ctx, s, q.Component)
	return awaitReplay(ctx, l, q.Shutdown+1, true)
}

// Successor returns the node that can have the data of a stopped primary without a snapshot; "" = none.
func (m *Manager) Successor(ctx context.Context, r state.Instance, in activate.Instance) string {
	q, unclean := shutdownOf(ctx, r.CustodyKey(), in)
	var err error
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, busyPoll) {
		s := m.cfg.Cluster.State()
		to, target := state.SwitchoverTo(s, s.Instances.At(r.Key)), state.MovesTo(s, r.InstanceSpec)
		_, named := s.Replication.At(r.CustodyKey()).Replica(target)
		_, runs := reconcile.ReplicatedServer(s, r.CustodyKey())
		switch held := s.Custody.At(r.CustodyKey()); {
		case to == m.cfg.Node:
			return to
		case held.Wanted != "" || held.Next != "" || !runs || r.IsSaver() || !named && !s.Nodes.At(target).Down:
			return ""
		case unclean != nil || time.Since(began) > confirmPatience:
			m.emit(api.EventReplica, r.CustodyKey(), "it moves to %s by a snapshot: %v", s.NodeName(target), cmp.Or(unclean, err, errors.New("the replica there is not in sync")))
			return ""
		case to != "":
			if _, err = m.ask(ctx, to, requestTimeout/2, q); err == nil {
				return to
			}
		}
	}
	return ""
}

// shutdownOf returns the question for the last record of a stopped primary.
func shutdownOf(ctx context.Context, component string, in activate.Instance) (Question, error) {
	server, err := pgserver.Open(ctx, in)
	if err != nil {
		return Question{}, err
	}
	last, err := server.LastCheckpoint(ctx)
	if err != nil || !last.Shutdown {
		return Question{}, cmp.Or(err, fmt.Errorf("the primary did not shut down within %v", in.Spec.StopGrace()))
	}
	lineage, err := server.Lineage()
	return Question{Kind: askConfirm, Component: component, Lineage: lineage, Shutdown: last.Position}, err
}

// HandedOver follows the report of a switchover. If the log has accepted it, the data here become a replica's: they have nothing of their own.
func (m *Manager) HandedOver(ctx context.Context, component string, in activate.Instance, to string) {
	if to == m.cfg.Node {
		return
	}
	defer m.Exclude(component)()
	s := m.cfg.Cluster.State()
	server, err := pgserver.Open(ctx, in)
	if role, _ := server.Role(); err == nil && role == pgserver.Primary && s.Replication.At(component).Primary == to {
		err = server.Demote(state.CommitRuleOf(s, component, m.cfg.Node))
	}
	if err != nil { // a replica's pass does it, or gc saves a stray
		m.cfg.Log.Info("demoting a former primary", "server", component, "err", err)
	}
}
