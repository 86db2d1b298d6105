package forward

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	minAckTimeout    = 600 * time.Millisecond // for the other machine's kernel; four round trips if that is more
	handshakeTimeout = 3 * time.Second        // for its proxy, which may have to be started
	answerTimeout    = dialTimeout + 2*time.Second
	maxHandshakes    = 32 // with one node at a time, so that a burst queues here and does not time out there
	maxSpares        = 8
	spareFor         = 25 * time.Second // less than requestTimeout
	probePause       = time.Second
	probeHeadStart   = 20 * time.Millisecond // of a probe over the mesh way
	segmentSize      = 1220                  // fits an MTU of 1,280, as the packets of the mesh do
)

var errBlocked = errors.New("the node cannot be reached by TCP")

// peer is what this node knows about the ways to another. The peer with its own id stands for its agent.
type peer struct {
	f          *Forwarder
	id         string
	addresses  []string
	tls        *tls.Config
	reputation reputation
	contact    contact

	handshakes chan struct{} // one for each that is under way
	spares     chan *link    // unbuffered: the goroutine that made a spare offers it
	sparing    atomic.Int32  // how many such goroutines there are
	preferred  atomic.Int32  // the index of the address that worked last
	roundTrip  atomic.Int64
	blocked    atomic.Bool // TCP has failed, and no probe has succeeded since

	mu        sync.Mutex      // guards what follows
	probing   context.Context // ends with the last probe
	nextProbe time.Time
}

func (f *Forwarder) peer(id string) *peer {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.peers[id] == nil {
		f.peers[id] = &peer{f: f, id: id, addresses: f.table.Load().addresses(id),
			tls:        f.identity.config(func(node string) bool { return node == id }),
			handshakes: make(chan struct{}, maxHandshakes), spares: make(chan *link)}
	}
	return f.peers[id]
}

// open asks the node for a connection: over TCP if that gets through, else through the agents.
func (p *peer) open(ctx context.Context, req Request) (*link, error) {
	l, err := p.overTCP(ctx, req)
	if answered(err) {
		return l, err
	}
	probing, began := p.probe()
	if began {
		wait.For(ctx, probeHeadStart, probing.Done())
	}
	if p.blocked.Load() {
		if l, err = p.overMesh(ctx, req, probing); answered(err) {
			return l, err
		}
		if wait.For(ctx, p.ackTimeout(), probing.Done()); p.blocked.Load() {
			return nil, fmt.Errorf("%w, and connecting through the agent failed too: %w", errBlocked, err)
		}
	}
	return p.overTCP(ctx, req)
}

func (p *peer) overTCP(ctx context.Context, req Request) (*link, error) {
	l, err := p.request(ctx, req)
	if err == nil {
		p.f.counts.tcp.Add(1)
	}
	if !answered(err) && !errors.Is(err, errBlocked) && ctx.Err() == nil && !p.blocked.Swap(true) {
		p.f.cfg.Log.Info("cannot reach a node by TCP; using the agents' UDP connection (mesh) instead", "node", p.id, "err", err)
	}
	return l, err
}

// overMesh gives up when the probe finds that TCP works: the mesh takes seconds to find that an agent is missing.
func (p *peer) overMesh(ctx context.Context, req Request, probing context.Context) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(probing, func() {
		if !p.blocked.Load() {
			cancel()
		}
	})()
	l, err := p.f.peer(p.f.table.Load().Node).request(ctx, req)
	if err == nil {
		p.f.counts.mesh.Add(1)
	}
	return l, err
}

// request sends a request on a spare link, or on a new one. Spares grow in number while they are too few.
func (p *peer) request(ctx context.Context, req Request) (*link, error) {
	for !p.blocked.Load() {
		var l *link
		var err error
		spare := false
		select {
		case l, spare = <-p.spares:
		default:
			if l, err = p.dialInTurn(ctx); err != nil {
				return nil, err
			}
		}
		if err = p.ask(ctx, l, req.String()); err == nil {
			p.f.background(p.keepSpare)
			return l, nil
		}
		if closed := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE); !spare || !closed {
			return nil, err
		}
	}
	return nil, errBlocked
}

// ask resets the link unless the answer is yes.
func (p *peer) ask(ctx context.Context, l *link, line string) error {
	stop := context.AfterFunc(ctx, l.Reset)
	_ = l.SetDeadline(time.Now().Add(answerTimeout))
	err := Ask(l, line)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		l.Reset()
		return err
	}
	l.expectAcks(0)
	return l.SetDeadline(time.Time{})
}

func (p *peer) keepSpare() {
	defer p.sparing.Add(-1)
	if p.sparing.Add(1) > maxSpares {
		return
	}
	l, err := p.dialInTurn(p.f.life)
	if err != nil {
		return
	}
	select {
	case p.spares <- l:
		return
	case <-time.After(spareFor):
	case <-p.f.life.Done():
	}
	l.Reset()
}

// dropSpares is for links from before an outage: each could cost a client another timeout.
func (p *peer) dropSpares() {
	for {
		select {
		case l := <-p.spares:
			l.Reset()
		default:
			return
		}
	}
}

func (p *peer) ackTimeout() time.Duration {
	return min(max(minAckTimeout, 4*time.Duration(p.roundTrip.Load())), handshakeTimeout)
}

func (p *peer) dialInTurn(ctx context.Context) (*link, error) {
	select {
	case p.handshakes <- struct{}{}:
		defer func() { <-p.handshakes }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch {
	case p.blocked.Load():
		return nil, errBlocked
	case len(p.addresses) == 0:
		return nil, errors.New("no address of the node is known")
	}
	return p.dial(ctx, p.addresses[p.preferred.Load()], p.ackTimeout())
}

func (p *peer) dial(ctx context.Context, address string, timeout time.Duration) (*link, error) {
	dialer := net.Dialer{Timeout: timeout, KeepAlive: -1, Control: func(_, _ string, c syscall.RawConn) error {
		setOption(c, unix.IPPROTO_TCP, unix.TCP_MAXSEG, segmentSize)
		return nil
	}}
	began := time.Now()
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	p.roundTrip.Store(int64(time.Since(began)))
	l := p.f.newLink(c.(*net.TCPConn), tls.Client, p.tls)
	l.expectAcks(p.ackTimeout())
	_ = l.SetDeadline(time.Now().Add(handshakeTimeout))
	if err := l.tls.HandshakeContext(ctx); err != nil {
		l.Reset()
		return nil, fmt.Errorf("TLS with %s: %w", address, err)
	}
	return l, nil
}

// probe tries TCP in the background, unless that was just done. The context ends with the probe.
func (p *peer) probe() (probing context.Context, began bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probing != nil && (p.probing.Err() == nil || time.Now().Before(p.nextProbe)) {
		return p.probing, false
	}
	probing, end := context.WithCancel(p.f.life)
	p.probing, p.nextProbe = probing, time.Now().Add(probePause)
	p.f.background(func() {
		defer end()
		var tries sync.WaitGroup
		defer tries.Wait()
		for i := range p.addresses {
			tries.Go(func() {
				if p.tryAddress(probing, i) {
					end()
				}
			})
		}
	})
	return probing, true
}

// tryAddress sends an empty request. Only its refusal shows that the other end has accepted this node.
func (p *peer) tryAddress(ctx context.Context, i int) bool {
	l, err := p.dial(ctx, p.addresses[i], handshakeTimeout)
	if err != nil {
		return false
	}
	defer l.Reset()
	if !answered(p.ask(ctx, l, "")) {
		return false
	}
	p.dropSpares()
	p.preferred.Store(int32(i))
	if p.blocked.Swap(false) {
		p.f.cfg.Log.Info("TCP reaches a node", "node", p.id, "address", p.addresses[i])
	}
	return true
}
