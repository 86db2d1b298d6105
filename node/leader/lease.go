package leader

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// GrantLease returns nil if a node may go on running its exclusive services. It first proves
// that this node leads, and then checks that State does not have the node down. Why that is enough: see the fence that
// Decide proposes.
func (l *Leader) GrantLease(ctx context.Context, node string, epoch uint64) error {
	if why := reconcile.CanLease(l.cfg.Replica.State(), node, epoch); why != "" {
		return refuseLease(why)
	}
	if _, err := l.cfg.ReadIndex(ctx); err != nil {
		if errors.Is(err, raftfsm.ErrNotLeader) {
			return rpc.ErrNoLeader
		}
		return err
	}
	if why := reconcile.CanLease(l.cfg.Replica.State(), node, epoch); why != "" {
		return refuseLease(why)
	}
	return nil
}

func refuseLease(why string) error {
	return &api.Error{Code: api.CodeConflict, Message: "no lease: " + why}
}

// downtimes remembers since when other nodes have been down or away in State. Every node keeps it, so that a new leader, too,
// knows when the last lease of a node is over.
type downtimes struct {
	mu    sync.Mutex
	nodes map[string]downtime // by id
}

type downtime struct {
	epoch uint64 // of the node, which begins anew with each time that it is gone
	since time.Time
}

// Run watches, on every node, which nodes State has down or away, until ctx ends.
func (l *Leader) Run(ctx context.Context) error {
	for range wait.Changes(ctx, l.cfg.Replica.Watch) {
		l.down.look(l.cfg.Replica.State(), time.Now())
	}
	return nil
}

func (d *downtimes) look(s *state.State, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	nodes := map[string]downtime{}
	for id, n := range s.Nodes.All() {
		if !n.Down && n.Away == 0 {
			continue
		}
		if nodes[id] = d.nodes[id]; nodes[id].epoch != n.Epoch || nodes[id].since.IsZero() {
			nodes[id] = downtime{n.Epoch, now}
		}
	}
	d.nodes = nodes
}

// since returns for how long each node has been gone, as far as this node knows.
func (d *downtimes) since(now time.Time) map[string]reconcile.Gone {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[string]reconcile.Gone{}
	for id, n := range d.nodes {
		out[id] = reconcile.Gone{Epoch: n.epoch, For: now.Sub(n.since)}
	}
	return out
}
