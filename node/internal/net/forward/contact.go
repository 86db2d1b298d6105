package forward

import (
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	contactFor = time.Second // how long the result of a call counts; strangers can ask for the health path at any rate
	// contactPatience is how long a check waits for news of nodes that seem lost. Balancers give up after a second or two.
	contactPatience = 500 * time.Millisecond
)

// contact is whether a node's proxy or agent answers. It is only tried while somebody asks.
type contact struct {
	mu      sync.Mutex
	lost    bool
	checked time.Time
	calling bool
}

// Entrance implements routing.Dialer.
func (f *Forwarder) Entrance(ctx context.Context, sites []routing.Site) routing.Entrance {
	ctx, cancel := context.WithTimeout(ctx, contactPatience)
	defer cancel()
	t := f.table.Load()
	return t.Entrance(sites, func(nodes []string) bool {
		const poll = 20 * time.Millisecond
		return wait.Retry(ctx, contactPatience, poll, func() bool { return f.reachesAny(t, nodes) })
	})
}

// reachesAny calls the others only if the first node is lost, and then all at once.
func (f *Forwarder) reachesAny(t *table, nodes []string) (reached bool) {
	for i, node := range nodes {
		if reached = f.peer(node).inContact(t.Peers[node].Unreachable) || reached; reached && i == 0 {
			break
		}
	}
	return reached
}

// inContact returns what is known, and has it renewed. The agent's finding stands in for a result that is out of date.
func (p *peer) inContact(unreachable bool) bool {
	c := &p.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.checked)
	if age > contactFor && !c.calling {
		c.calling = true
		p.f.background(p.call)
	}
	return !c.lost && (!unreachable || age < suspectFor)
}

// call takes the ways of a client, but names no route: that would wake a service that sleeps. So the answer is a refusal.
func (p *peer) call() {
	l, err := p.open(p.f.life, Request{Node: p.id})
	if err == nil {
		l.Reset()
	}
	c := &p.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost, c.checked, c.calling = !answered(err), time.Now(), false
}
