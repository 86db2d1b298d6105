package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// rivalTimeout bounds what the comparison of several copies adds to a failover. Each of them has every acknowledged commit.
const rivalTimeout = time.Second

// promotion is reconcile.PromotionAmong, and notes since when one is due.
func (r *replica) promotion(ctx context.Context, s *state.State) (_ state.Promote, delay time.Duration, due bool) {
	if _, _, due = reconcile.Promotion(s, r.component, r.cfg.Node); !due {
		r.due, r.rivals = time.Time{}, nil
	} else if r.due.IsZero() {
		if nodes := reconcile.BestCopies(s, r.component, nil); len(nodes) > 1 {
			r.rivals = r.Survey(ctx, r.component, nodes, rivalTimeout)
		}
		r.due = time.Now()
	}
	return reconcile.PromotionAmong(s, r.component, r.cfg.Node, r.rivals)
}

// promote ends the stream, and asks for the custody. If that is refused, a later pass streams again.
func (r *replica) promote(ctx context.Context, s *state.State, standby engine.Server, role engine.Role, c state.Promote) error {
	err := standby.CheckPromotion(ctx)
	if err != nil && role == engine.Replica && standby.Runs() && r.stop(ctx) == nil { // its shutdown writes out what it has in memory
		err = standby.CheckPromotion(ctx)
	}
	if err != nil { // it stays in the record: the cause may pass, and no other copy may be left
		return fmt.Errorf("the replica cannot be promoted: %w", err)
	}
	if standby.Runs() && role != engine.Replica {
		return transient{errors.New("the former primary is still running on this node, and must stop before it can become a replica")}
	} else if standby.Runs() {
		r.reserve(ctx, s, r.component)
		_, err := standby.Follow(ctx, engine.Upstream{Node: r.cfg.Node})
		detached := func() bool {
			replay, err := standby.Replay(ctx)
			return err == nil && !replay.Streaming
		}
		if err != nil || !wait.Retry(ctx, time.Second, 10*time.Millisecond, detached) {
			if err := r.stop(ctx); err != nil {
				return err
			}
		}
	}
	if err := r.propose(ctx, c); err != nil {
		return transient{err}
	}
	return nil
}

// reserve has a standby that is about to be promoted keep the WAL for the other nodes. Without it, they may need a clone.
func (m *Manager) reserve(ctx context.Context, s *state.State, component string) {
	if s.PolicyOf(component).Replicas == 0 {
		return
	}
	m.locked(func() {
		if r := m.replicas[component]; r != nil {
			r.slotless = false
		}
	})
	all := s.Replication.At(component)
	others := slices.DeleteFunc(append(all.Nodes(), all.Primary), func(node string) bool { return node == m.cfg.Node })
	err := withSenders(ctx, m.member(component), engine.Replica, func(ctx context.Context, c engine.Senders) error { return c.Reserve(ctx, others...) })
	if err != nil {
		m.cfg.Log.Info("cannot reserve WAL for the other replicas", "server", component, "err", err)
	}
}
