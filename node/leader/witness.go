package leader

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	// indirectProbeDelay is how long a node is silent before the leader asks other servers to probe it. That leaves them most of reconcile.DownAfter.
	indirectProbeDelay = time.Second
	maxIndirectProbers = 2 // how many raft servers are asked to probe one silent node
)

// unresponsiveRaftServers returns the raft servers that will soon be marked down unless somebody reaches them. For followers, gossip already probes indirectly.
func (w *watchman) unresponsiveRaftServers(v reconcile.View) []string {
	var ids []string
	for id := range w.watchedDirectly() {
		n := w.cfg.Replica.State().Nodes.At(id)
		if !n.Down && !n.Left && !n.Removed && n.Away == 0 && v.Silent[id] >= indirectProbeDelay+v.Slack[id]/4 {
			ids = append(ids, id)
		}
	}
	return ids
}

// chooseIndirectProbers picks raft servers that the leader can reach. Workers are untrusted, so their reports cannot keep a node marked up.
func (w *watchman) chooseIndirectProbers(v reconcile.View) []string {
	var ids []string
	for _, s := range w.cfg.Replica.Servers() {
		if s.ID != w.cfg.Node && time.Since(w.cfg.Members.Heard(s.ID)) < indirectProbeDelay+v.Slack[s.ID]/4 {
			ids = append(ids, s.ID)
		}
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(len(ids), maxIndirectProbers)]
}

// probeThroughOtherServers asks other servers to probe a node. If one reaches it, only the leader's path is broken, and the node counts as up.
func (w *watchman) probeThroughOtherServers(ctx context.Context, id string, v reconcile.View) {
	defer w.end(w.inquiring, id)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout+v.Slack[id])
	defer cancel()
	rpc.Each(w.chooseIndirectProbers(v), func(witness string) (struct{}, error) {
		err := w.cfg.Reach(ctx, witness, id)
		if err == nil {
			w.mu.Lock()
			w.reached[id] = time.Now()
			w.mu.Unlock()
			cancel()
		}
		return struct{}{}, err
	})
}
