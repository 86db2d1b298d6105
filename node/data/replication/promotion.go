package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// promotionCandidatePollTimeout limits how long a failover compares its promotion candidates. Any of them is safe: each has every acknowledged commit.
const promotionCandidatePollTimeout = time.Second

// checkPromotion returns the result of reconcile.PromotionAmong. When a promotion first becomes due, it notes the time and surveys the candidates.
func (r *replicaLoop) checkPromotion(ctx context.Context, s *state.State) (_ state.Promote, delay time.Duration, due bool) {
	if _, _, due = reconcile.Promotion(s, r.component, r.cfg.Node); !due {
		r.promotionDueSince, r.candidates = time.Time{}, nil
	} else if r.promotionDueSince.IsZero() {
		if nodes := reconcile.BestCopies(s, r.component, nil); len(nodes) > 1 {
			r.candidates = r.Survey(ctx, r.component, nodes, promotionCandidatePollTimeout)
		}
		r.promotionDueSince = time.Now()
	}
	return reconcile.PromotionAmong(s, r.component, r.cfg.Node, r.candidates)
}

// promoteThisReplica stops streaming, and proposes this replica as the new primary. If the Raft log refuses, streaming resumes in a later iteration.
func (r *replicaLoop) promoteThisReplica(ctx context.Context, s *state.State, standby engine.Server, role engine.Role, c state.Promote) error {
	err := standby.CheckPromotion(ctx)
	if err != nil && role == engine.Replica && standby.Runs() && r.stopStandby(ctx) == nil { // the standby's shutdown writes out what it has in memory
		err = standby.CheckPromotion(ctx)
	}
	if err != nil { // keep the replica's in-sync status: the cause may be temporary, and no other copy may be left
		return fmt.Errorf("the replica cannot be promoted: %w", err)
	}
	if standby.Runs() && role != engine.Replica {
		return transientError{errors.New("the former primary is still running on this node, and must stop before it can become a replica")}
	} else if standby.Runs() {
		r.reserveWALForPeers(ctx, s, r.component)
		_, err := standby.Follow(ctx, engine.Upstream{Node: r.cfg.Node})
		detached := func() bool {
			replay, err := standby.Replay(ctx)
			return err == nil && !replay.Streaming
		}
		if err != nil || !wait.Retry(ctx, time.Second, 10*time.Millisecond, detached) {
			if err := r.stopStandby(ctx); err != nil {
				return err
			}
		}
	}
	if err := r.propose(ctx, c); err != nil {
		return transientError{err}
	}
	return nil
}

// reserveWALForPeers makes a standby that is about to be promoted keep WAL for the other nodes, which might otherwise need a full clone.
func (m *Manager) reserveWALForPeers(ctx context.Context, s *state.State, component string) {
	if s.PolicyOf(component).Replicas == 0 {
		return
	}
	m.withLock(func() {
		if r := m.replicas[component]; r != nil {
			r.slotless = false
		}
	})
	all := s.Replication.At(component)
	others := slices.DeleteFunc(append(all.Nodes(), all.Primary), func(node string) bool { return node == m.cfg.Node })
	err := withReplicationSession(ctx, m.localServerCopy(component), engine.Replica, func(ctx context.Context, c engine.Senders) error { return c.Reserve(ctx, others...) })
	if err != nil {
		m.cfg.Log.Info("cannot reserve WAL for the other replicas", "server", component, "err", err)
	}
}
