package mesh

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	pingsBeforeSuspect = 2                // pings sent after a lost probe, before the node counts as suspect
	suspicionDuration  = 10 * time.Second // a node stays suspect this long; if gossip has not declared it failed by then, it must be answering other nodes

	suspectDialPauseFactor = 20 // wait this many times as long as the last dial to a suspect node took
	maxDialPause           = 30 * time.Second
)

// isSuspect reports whether several consecutive pings went unanswered recently, and nothing else has been received from the peer since.
func (p *peer) isSuspect() bool { return p.missed.Load() > p.heard.Load() }

// handleProbeTimeout is called when a direct gossip probe times out. It reports whether memberlist may retry on a stream. That is allowed only on an
// existing connection, because under overload most probes time out, and handshakes would add to the load.
func (g *gossip) handleProbeTimeout(id string) (linked bool) {
	g.m.spawn(func(ctx context.Context) { g.confirmNodeSilent(ctx, id) })
	return g.m.links.pick(linkKey{id, control}) != nil
}

// confirmNodeSilent pings a node again after a lost probe, to tell a lost datagram from a silent node.
func (g *gossip) confirmNodeSilent(ctx context.Context, id string) {
	p, began := g.m.table.lookup(id), g.m.table.now()
	if p == nil {
		return
	}
	if p.heard.Load() == 0 || g.m.Via(id) != "" { // more pings on the same path are unlikely to help, so search for another path now
		g.m.paths.startPathSearch(p)
	}
	for range pingsBeforeSuspect {
		if _, err := g.serf.Memberlist().Ping(id, &net.UDPAddr{IP: fakeIP(id), Port: fakePort}); err == nil {
			g.m.hear(p, g.m.table.now())
		}
		if p.heard.Load() > began || ctx.Err() != nil {
			return
		}
	}
	g.missed(id)
	g.m.paths.startPathSearch(p)
	missed := p.missed.Load()
	// A handshake shows the peer where its answers must go, if this node is behind NAT.
	g.dials.tryRun(suspectDialPauseFactor, maxDialPause, func() { _ = g.m.Probe(ctx, id) })
	wait.For(ctx, suspicionDuration)
	if p.isSuspect() {
		p.missed.CompareAndSwap(missed, 0)
	}
}

// jobLimiter runs one job at a time, and pauses after each in proportion to its duration. So a slow cluster gets fewer requests.
type jobLimiter struct {
	busy  atomic.Bool
	until atomic.Pointer[time.Time]
}

func (p *jobLimiter) isPaused() bool {
	until := p.until.Load()
	return until != nil && time.Now().Before(*until)
}

func (p *jobLimiter) canRunNow() bool { return !p.busy.Load() && !p.isPaused() }

// tryRun runs job unless another job is running or the pause has not ended, and reports whether it ran. The next pause is the job's duration
// multiplied by rest, and capped at most.
func (p *jobLimiter) tryRun(rest int, most time.Duration, job func()) bool {
	if !p.busy.CompareAndSwap(false, true) {
		return false
	}
	defer p.busy.Store(false)
	if p.isPaused() {
		return false
	}
	began := time.Now()
	job()
	p.until.Store(new(time.Now().Add(min(time.Duration(rest)*time.Since(began), most))))
	return true
}
