package mesh

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	extraPings = 2                // after a lost probe, before the node is suspect
	suspectFor = 10 * time.Second // a node that gossip has not failed by then answers others

	dialRest     = 20 // times as long as the dial to a suspect took
	dialRestMost = 30 * time.Second
)

// suspect reports whether several pings in a row went unanswered lately, and nothing else was heard since.
func (p *peer) suspect() bool { return p.missed.Load() > p.heard.Load() }

// unanswered is called when a direct probe has timed out. It reports whether memberlist may repeat the probe on a
// stream, which it may only where that takes no handshake: under overload most probes time out.
func (g *gossip) unanswered(id string) (linked bool) {
	g.m.spawn(func(ctx context.Context) { g.examine(ctx, id) })
	return g.m.links.pick(linkKey{id, control}) != nil
}

// examine tells a lost datagram from a silent node.
func (g *gossip) examine(ctx context.Context, id string) {
	p, began := g.m.table.lookup(id), g.m.table.now()
	if p == nil {
		return
	}
	if p.heard.Load() == 0 || g.m.Via(id) != "" { // more pings on the same path are unlikely to help
		g.m.paths.doubt(p)
	}
	for range extraPings {
		if _, err := g.serf.Memberlist().Ping(id, &net.UDPAddr{IP: fakeIP(id), Port: fakePort}); err == nil {
			g.m.hear(p, g.m.table.now())
		}
		if p.heard.Load() > began || ctx.Err() != nil {
			return
		}
	}
	g.missed(id)
	g.m.paths.doubt(p)
	missed := p.missed.Load()
	// A handshake shows the peer where its answers must go, if this node is behind NAT.
	g.dials.try(dialRest, dialRestMost, func() { _ = g.m.Probe(ctx, id) })
	wait.For(ctx, suspectFor)
	if p.suspect() && p.missed.CompareAndSwap(missed, 0) {
		g.m.notify()
	}
}

// pacer runs one job at a time, and rests after each in proportion to the time that it took. So the slower the cluster
// answers, the less it is asked.
type pacer struct {
	busy  atomic.Bool
	until atomic.Pointer[time.Time]
}

func (p *pacer) resting() bool {
	until := p.until.Load()
	return until != nil && time.Now().Before(*until)
}

func (p *pacer) ready() bool { return !p.busy.Load() && !p.resting() }

// try runs the job if the pacer is ready, and reports whether it did.
func (p *pacer) try(rest int, most time.Duration, job func()) bool {
	if !p.busy.CompareAndSwap(false, true) {
		return false
	}
	defer p.busy.Store(false)
	if p.resting() {
		return false
	}
	began := time.Now()
	job()
	p.until.Store(new(time.Now().Add(min(time.Duration(rest)*time.Since(began), most))))
	return true
}
