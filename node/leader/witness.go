package leader

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const (
	// askAfter is the silence after which the leader asks others. That leaves them most of reconcile.DownAfter.
	askAfter     = time.Second
	maxWitnesses = 2 // for one inquiry
)

// doubtful returns the raft servers that will be marked down unless somebody hears them soon. About a follower, gossip
// has asked others already.
func (w *watchman) doubtful(v reconcile.View) []string {
	var ids []string
	for id := range w.watchedDirectly() {
		n := w.cfg.Replica.State().Nodes.At(id)
		if !n.Down && !n.Left && !n.Removed && n.Away == 0 && v.Silent[id] >= askAfter+v.Slack[id]/4 {
			ids = append(ids, id)
		}
	}
	return ids
}

// witnesses picks raft servers that this leader hears. The word of a worker keeps no node alive.
func (w *watchman) witnesses(v reconcile.View) []string {
	var ids []string
	for _, s := range w.cfg.Replica.Servers() {
		if s.ID != w.cfg.Node && time.Since(w.cfg.Members.Heard(s.ID)) < askAfter+v.Slack[s.ID]/4 {
			ids = append(ids, s.ID)
		}
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(len(ids), maxWitnesses)]
}

// inquire asks witnesses to probe a node. If one reaches it, only the leader's path is broken, and the node counts as heard.
func (w *watchman) inquire(ctx context.Context, id string, v reconcile.View) {
	defer w.end(w.inquiring, id)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout+v.Slack[id])
	defer cancel()
	peer.Each(w.witnesses(v), func(witness string) (struct{}, error) {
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
