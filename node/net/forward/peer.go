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
	minAckTimeout     = 600 * time.Millisecond // how long to wait for a TCP acknowledgement from the other machine; raised to four round trips if that is more
	handshakeTimeout  = 3 * time.Second        // long enough for the other node to start its proxy
	linkAnswerTimeout = dialTimeout + 2*time.Second
	maxHandshakes     = 32 // concurrent handshakes per node, so that a burst queues on this side instead of timing out on the other
	maxSpareLinks     = 8
	spareLinkLifetime = 25 * time.Second // must be less than requestTimeout, after which the other node closes an unused link
	minProbeInterval  = time.Second
	tcpProbeHeadStart = 20 * time.Millisecond // how long a client waits for a new TCP probe before its connection falls back to the agents' QUIC mesh
	tcpSegmentBytes   = 1220                  // TCP segment size that fits an MTU of 1,280, as the mesh's packets do
)

var errTCPBlocked = errors.New("the node cannot be reached by TCP")

// peer holds pre-opened (spare) TLS links to another node, and what is known about reaching it. The peer with this node's id is the local agent.
type peer struct {
	f         *Forwarder
	id        string
	addresses []string
	tls       *tls.Config
	history   dialHistory
	contact   reachability

	handshakes chan struct{}      // semaphore for the running handshakes
	spares     chan *proxyTLSLink // pre-opened links; unbuffered, because the goroutine that opened each one holds and offers it
	spareCount atomic.Int32       // number of goroutines that open or hold a spare link
	preferred  atomic.Int32       // index of the address that worked last
	roundTrip  atomic.Int64
	blocked    atomic.Bool // TCP to this node has failed, and no probe has succeeded since

	mu        sync.Mutex      // guards the fields below
	probing   context.Context // cancelled when the latest probe ends
	nextProbe time.Time
}

func (f *Forwarder) peerByID(id string) *peer {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.peers[id] == nil {
		f.peers[id] = &peer{f: f, id: id, addresses: f.table.Load().linkAddresses(id),
			tls:        f.identity.tlsConfig(func(node string) bool { return node == id }),
			handshakes: make(chan struct{}, maxHandshakes), spares: make(chan *proxyTLSLink)}
	}
	return f.peers[id]
}

// openConnection asks the node for a connection, directly over TCP if possible, and otherwise through the agents' QUIC mesh.
func (p *peer) openConnection(ctx context.Context, req Request) (*proxyTLSLink, error) {
	l, err := p.openOverTCP(ctx, req)
	if nodeAnswered(err) {
		return l, err
	}
	probing, began := p.startTCPProbe()
	if began {
		wait.For(ctx, tcpProbeHeadStart, probing.Done())
	}
	if p.blocked.Load() {
		if l, err = p.openOverMesh(ctx, req, probing); nodeAnswered(err) {
			return l, err
		}
		if wait.For(ctx, p.ackTimeout(), probing.Done()); p.blocked.Load() {
			return nil, fmt.Errorf("%w, and connecting through the agent failed too: %w", errTCPBlocked, err)
		}
	}
	return p.openOverTCP(ctx, req)
}

func (p *peer) openOverTCP(ctx context.Context, req Request) (*proxyTLSLink, error) {
	l, err := p.sendConnectRequest(ctx, req)
	if err == nil {
		p.f.counts.tcp.Add(1)
	}
	if !nodeAnswered(err) && !errors.Is(err, errTCPBlocked) && ctx.Err() == nil && !p.blocked.Swap(true) {
		p.f.cfg.Log.Info("cannot reach a node by TCP; using the agents' UDP connection (mesh) instead", "node", p.id, "err", err)
	}
	return l, err
}

// openOverMesh connects through the agents. It gives up once the probe finds that TCP works: the mesh takes seconds to notice a missing agent.
func (p *peer) openOverMesh(ctx context.Context, req Request, probing context.Context) (*proxyTLSLink, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(probing, func() {
		if !p.blocked.Load() {
			cancel()
		}
	})()
	l, err := p.f.peerByID(p.f.table.Load().Node).sendConnectRequest(ctx, req)
	if err == nil {
		p.f.counts.mesh.Add(1)
	}
	return l, err
}

// sendConnectRequest sends req on a pre-opened (spare) link, or else on a new one. Each success opens another spare, so the pool grows with demand.
func (p *peer) sendConnectRequest(ctx context.Context, req Request) (*proxyTLSLink, error) {
	for !p.blocked.Load() {
		var l *proxyTLSLink
		var err error
		spare := false
		select {
		case l, spare = <-p.spares:
		default:
			if l, err = p.dialWithHandshakeLimit(ctx); err != nil {
				return nil, err
			}
		}
		if err = p.sendRequestLine(ctx, l, req.String()); err == nil {
			p.f.runInBackground(p.openSpareLink)
			return l, nil
		}
		if closed := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE); !spare || !closed {
			return nil, err
		}
	}
	return nil, errTCPBlocked
}

// sendRequestLine sends a request and reads the answer. It resets the link unless the request is accepted.
func (p *peer) sendRequestLine(ctx context.Context, l *proxyTLSLink, line string) error {
	stop := context.AfterFunc(ctx, l.Reset)
	_ = l.SetDeadline(time.Now().Add(linkAnswerTimeout))
	err := Ask(l, line)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		l.Reset()
		return err
	}
	l.setAckTimeout(0)
	return l.SetDeadline(time.Time{})
}

func (p *peer) openSpareLink() {
	defer p.spareCount.Add(-1)
	if p.spareCount.Add(1) > maxSpareLinks {
		return
	}
	l, err := p.dialWithHandshakeLimit(p.f.life)
	if err != nil {
		return
	}
	select {
	case p.spares <- l:
		return
	case <-time.After(spareLinkLifetime):
	case <-p.f.life.Done():
	}
	l.Reset()
}

// closeSpareLinks closes the spare links after an outage, because each dead one could cost a client another timeout.
func (p *peer) closeSpareLinks() {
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

func (p *peer) dialWithHandshakeLimit(ctx context.Context) (*proxyTLSLink, error) {
	select {
	case p.handshakes <- struct{}{}:
		defer func() { <-p.handshakes }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch {
	case p.blocked.Load():
		return nil, errTCPBlocked
	case len(p.addresses) == 0:
		return nil, errors.New("no address of the node is known")
	}
	return p.dial(ctx, p.addresses[p.preferred.Load()], p.ackTimeout())
}

func (p *peer) dial(ctx context.Context, address string, timeout time.Duration) (*proxyTLSLink, error) {
	dialer := net.Dialer{Timeout: timeout, KeepAlive: -1, Control: func(_, _ string, c syscall.RawConn) error {
		trySetSockopt(c, unix.IPPROTO_TCP, unix.TCP_MAXSEG, tcpSegmentBytes)
		return nil
	}}
	began := time.Now()
	c, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	p.roundTrip.Store(int64(time.Since(began)))
	l := p.f.newLink(c.(*net.TCPConn), tls.Client, p.tls)
	l.setAckTimeout(p.ackTimeout())
	_ = l.SetDeadline(time.Now().Add(handshakeTimeout))
	if err := l.tls.HandshakeContext(ctx); err != nil {
		l.Reset()
		return nil, fmt.Errorf("TLS with %s: %w", address, err)
	}
	return l, nil
}

// startTCPProbe tests in the background whether TCP reaches the node, unless a probe is running or has just run. The context ends with the probe.
func (p *peer) startTCPProbe() (probing context.Context, began bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probing != nil && (p.probing.Err() == nil || time.Now().Before(p.nextProbe)) {
		return p.probing, false
	}
	probing, end := context.WithCancel(p.f.life)
	p.probing, p.nextProbe = probing, time.Now().Add(minProbeInterval)
	p.f.runInBackground(func() {
		defer end()
		var tries sync.WaitGroup
		defer tries.Wait()
		for i := range p.addresses {
			tries.Go(func() {
				if p.probeAddress(probing, i) {
					end()
				}
			})
		}
	})
	return probing, true
}

// probeAddress sends an empty request to the node's address i. Only a refusal of that request proves that the node accepted our certificate.
func (p *peer) probeAddress(ctx context.Context, i int) bool {
	l, err := p.dial(ctx, p.addresses[i], handshakeTimeout)
	if err != nil {
		return false
	}
	defer l.Reset()
	if !nodeAnswered(p.sendRequestLine(ctx, l, "")) {
		return false
	}
	p.closeSpareLinks()
	p.preferred.Store(int32(i))
	if p.blocked.Swap(false) {
		p.f.cfg.Log.Info("TCP reaches a node", "node", p.id, "address", p.addresses[i])
	}
	return true
}
