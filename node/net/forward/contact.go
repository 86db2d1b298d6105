package forward

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	reachabilityCacheTTL = time.Second // how long a node probe's result is cached, because anybody can request the ingress's health check at any rate
	// unreachableNodeWait is how long a health check waits for a node that seems unreachable. Load balancers give up after a second or two.
	unreachableNodeWait = 500 * time.Millisecond
)

// reachability caches whether another node's proxy or agent answers. The node is probed only while load balancers send health checks.
type reachability struct {
	mu      sync.Mutex
	lost    bool
	checked time.Time
	calling bool
}

// Entrance implements routing.Dialer.
func (f *Forwarder) Entrance(ctx context.Context, sites []routing.Site) routing.Entrance {
	ctx, cancel := context.WithTimeout(ctx, unreachableNodeWait)
	defer cancel()
	t := f.table.Load()
	return t.Entrance(sites, func(nodes []string) bool {
		const poll = 20 * time.Millisecond
		return wait.Retry(ctx, unreachableNodeWait, poll, func() bool { return f.isAnyNodeReachable(t, nodes) })
	})
}

// isAnyNodeReachable reports whether any of the nodes is reachable. It probes the other nodes, all at once, only if the first is unreachable.
func (f *Forwarder) isAnyNodeReachable(t *indexedRoutingTable, nodes []string) (reached bool) {
	for i, node := range nodes {
		if reached = f.peerByID(node).isReachable(t.Peers[node].Unreachable) || reached; reached && i == 0 {
			break
		}
	}
	return reached
}

// isReachable returns the cached probe result, and refreshes it in the background. If that is old, the agent's unreachable flag also counts.
func (p *peer) isReachable(unreachable bool) bool {
	c := &p.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.checked)
	if age > reachabilityCacheTTL && !c.calling {
		c.calling = true
		p.f.runInBackground(p.probeReachability)
	}
	return !c.lost && (!unreachable || age < failurePenaltyPeriod)
}

// probeReachability connects to the node as a client would, but names no route, so that it wakes no sleeping service. A refusal proves that the node
// is reachable.
func (p *peer) probeReachability() {
	l, err := p.openConnection(p.f.life, Request{Node: p.id})
	if err == nil {
		l.Reset()
	}
	c := &p.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost, c.checked, c.calling = !nodeAnswered(err), time.Now(), false
}
