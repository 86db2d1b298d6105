package replication

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// switchoverSetupTimeout is how long a move waits for its target to become a replica, or for the primary to answer, before it uses a snapshot.
	switchoverSetupTimeout = 30 * time.Second
	// switchoverConfirmTimeout gives the leader time to notice that a switchover's target is dead, and to cancel the move.
	switchoverConfirmTimeout = 10 * time.Second
)

// AwaitSync waits until this node can take over a server by a switchover, or until that is impossible. It fails if the replica has a problem.
func (m *Manager) AwaitSync(ctx context.Context, component string) error {
	changed, stop := m.cfg.Cluster.Watch()
	defer stop()
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, idlePollInterval, changed) {
		s, unanswered := m.cfg.Cluster.State(), began
		m.withLock(func() {
			if r := m.replicas[component]; r != nil {
				unanswered = r.unansweredSince
			}
		})
		all := s.Replication.At(component)
		switch me, _ := all.Replica(m.cfg.Node); {
		case !reconcile.MaySwitchOver(s, component, m.cfg.Node):
			return nil
		case me.Status == state.Sync:
			if err := m.checkpointPrimaryAndReplica(ctx, all.Primary, component); err != nil {
				m.cfg.Log.Info("cannot write a checkpoint before a switchover", "server", component, "err", err) // without the checkpoint, the switchover only takes longer
			}
			return ctx.Err()
		case !unanswered.IsZero() && time.Since(unanswered) > switchoverSetupTimeout:
			return nil
		case me.Problem != "":
			return errors.New(me.Problem)
		}
	}
	return ctx.Err()
}

// checkpointPrimaryAndReplica checkpoints primary and replica, so that they shut down quickly. A second round writes what arrived during the first.
func (m *Manager) checkpointPrimaryAndReplica(ctx context.Context, primary, component string) error {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	for _, kind := range []peerRequestKind{askSwitchover, askCheckpoint} {
		a, err := m.ask(ctx, primary, checkpointTimeout, Question{Kind: kind, Component: component})
		if err == nil {
			err = m.localServerCopy(component).CheckpointAt(ctx, a.Checkpoint)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// confirmShutdownReceived returns nil if this node's replica has all WAL of a primary that was shut down.
func (m *Manager) confirmShutdownReceived(ctx context.Context, s *state.State, q Question) error {
	l := m.localServerCopy(q.Component)
	if lineage, err := l.Lineage(); err != nil || lineage != q.Lineage {
		return errors.Join(errors.New("the replica does not have the same data as the primary"), err)
	}
	m.reserveWALForPeers(ctx, s, q.Component)
	return l.AwaitShutdown(ctx, q.Shutdown)
}

// Successor returns the node that can take over a stopped primary's data without a snapshot, or "" if there is none. Data that was not shut down
// cleanly may be damaged, so such a primary is deposed if a replica can take its place; replaced is then true.
func (m *Manager) Successor(ctx context.Context, r state.Instance, in activate.Instance) (to string, replaced bool) {
	q, unclean := m.shutdownConfirmRequest(ctx, r.CustodyKey(), in)
	var err error
	for began := time.Now(); ctx.Err() == nil; wait.For(ctx, busyPollInterval) {
		s := m.cfg.Cluster.State()
		to, target := state.SwitchoverTo(s, s.Instances.At(r.Key)), state.MovesTo(s, r.InstanceSpec)
		_, named := s.Replication.At(r.CustodyKey()).Replica(target)
		_, runs := reconcile.ReplicatedServer(s, r.CustodyKey())
		all, held := s.Replication.At(r.CustodyKey()), s.Custody.At(r.CustodyKey())
		keepsData := held.Wanted == "" && held.Next == "" && runs && !r.IsSaver()
		canBeDeposed := target != "" && len(reconcile.Successors(s, r.CustodyKey())) > 0
		switch {
		case all.Primary != "" && all.Primary != m.cfg.Node:
			return "", true
		case to == m.cfg.Node:
			return to, false
		case keepsData && canBeDeposed && (unclean != nil || all.Behind):
			if all.Failure == "" {
				_ = m.reportPrimaryHealth(ctx, s, state.ReportPrimary{Component: r.CustodyKey(), Cause: state.PrimaryFaulty, Failure: "it was stopped to hand over to a replica, but was not shut down cleanly"}) // a failed report is retried at the next poll
			}
		case !keepsData || !named && !s.Nodes.At(target).Down:
			return "", false
		case unclean != nil || time.Since(began) > switchoverConfirmTimeout:
			m.emitEvent(api.EventReplica, r.CustodyKey(), "the database server moves to %s through a snapshot instead of a switchover: %v", s.NodeName(target), cmp.Or(unclean, err, errors.New("the replica on that node is not in sync")))
			return "", false
		case to != "":
			if _, err = m.ask(ctx, to, requestTimeout/2, q); err == nil {
				return to, false
			}
		}
	}
	return "", false
}

// shutdownConfirmRequest builds the request that asks a replica whether it has received the last WAL record of a stopped primary.
func (m *Manager) shutdownConfirmRequest(ctx context.Context, component string, in activate.Instance) (Question, error) {
	server, err := m.moduleFor(component).Server(ctx, in)
	if err != nil {
		return Question{}, err
	}
	last, err := server.Shutdown(ctx)
	if err != nil {
		return Question{}, err
	}
	lineage, err := server.Lineage()
	return Question{Kind: askConfirmShutdown, Component: component, Lineage: lineage, Shutdown: last}, err
}

// HandedOver is called after a switchover was reported. If the Raft log has accepted it, this node's data is demoted to a replica.
func (m *Manager) HandedOver(ctx context.Context, component string, in activate.Instance, to string) {
	if to == m.cfg.Node {
		return
	}
	if err := m.demoteFormerPrimary(ctx, component, in, to); err != nil { // the replica loop demotes the former primary later, or isonomia gc saves its data as a snapshot
		m.cfg.Log.Info("cannot demote a former primary", "server", component, "err", err)
	}
}

func (m *Manager) demoteFormerPrimary(ctx context.Context, component string, in activate.Instance, successor string) error {
	defer m.Exclude(component)()
	s := m.cfg.Cluster.State()
	if s.Replication.At(component).Primary != successor {
		return nil
	}
	server, err := m.moduleFor(component).Server(ctx, in)
	if err != nil {
		return err
	}
	if role, err := server.Role(); err != nil || role != engine.Primary {
		return err
	}
	return server.Demote(state.CommitRuleOf(s, component, m.cfg.Node))
}
