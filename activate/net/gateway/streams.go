package gateway

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxSYNBytes = 1500
	// handshakeTimeout is how long a connection waits for the container's handshake. The program may have given up while the gateway was connecting.
	handshakeTimeout = 2 * time.Second
)

// pendingConn is a TCP connection that the container has requested, and whose handshake is not complete. Gateway.mu guards it.
type pendingConn struct {
	syn             tcpPacket
	destinationConn net.Conn    // the connection to the destination; nil while it is being dialed
	expires         *time.Timer // gives up on the container's handshake after handshakeTimeout; set together with destinationConn
}

// watchSYNs intercepts the container's SYNs, and answers each only after the destination has, so that connect(2) returns the real result.
func (g *Gateway) watchSYNs() {
	buf := make(tcpPacket, maxSYNBytes)
	g.loopUntilClosed(func() error {
		n, err := g.raw.Read(buf)
		if err == nil && buf[:n].isValid() {
			g.handleSYN(slices.Clone(buf[:n]))
		}
		return err
	})
}

func (g *Gateway) handleSYN(syn tcpPacket) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch a := g.pending[syn.endpoints()]; {
	case a != nil && a.destinationConn != nil:
		g.injectPacket(syn)
	case a != nil:
		a.syn = syn
	case g.set.streams.tryAcquire(g): // at the limit the SYN is dropped, and the container retransmits it
		a = &pendingConn{syn: syn}
		g.pending[syn.endpoints()] = a
		go g.dialAndAnswerSYN(syn.endpoints(), a)
	}
}

func (g *Gateway) dialAndAnswerSYN(e endpointPair, a *pendingConn) {
	far, err := g.dialDestination(false, e.to)
	g.set.arriving.RLock()
	defer g.set.arriving.RUnlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		delete(g.pending, e)
		g.set.streams.release(g)
		g.injectPacket(a.syn.buildRSTReply())
		return
	}
	g.set.handshakes.Add(1)
	a.destinationConn, a.expires = far, time.AfterFunc(handshakeTimeout, func() {
		if far := g.takePendingConn(e); far != nil {
			splice.Reset(far)
			g.set.streams.release(g)
			g.set.handshakes.Add(-1)
		}
	})
	g.injectPacket(a.syn)
}

func (g *Gateway) injectPacket(s tcpPacket) {
	s.setChecksum()
	raw := g.raw
	if s.isIPv6() {
		raw = g.raw6
	}
	_, _ = raw.WriteToIP(s, &net.IPAddr{IP: s.endpoints().to.Addr().AsSlice()}) // on error, the container retransmits its SYN
}

// takePendingConn removes a successfully dialed pendingConn, and returns its connection to the destination. It returns nil if there is none.
func (g *Gateway) takePendingConn(e endpointPair) net.Conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.pending[e]
	if a == nil || a.destinationConn == nil {
		return nil
	}
	delete(g.pending, e)
	a.expires.Stop()
	return a.destinationConn
}

func (g *Gateway) acceptTCPConn() error {
	near, err := g.tcp.AcceptTCP()
	if err != nil {
		return err
	}
	e := endpointPair{unmapped(near.RemoteAddr()), unmapped(near.LocalAddr())}
	release := func() { g.set.streams.release(g) }
	switch far := g.takePendingConn(e); {
	case far != nil:
		g.Join(context.Background(), near, far, release)
		g.set.handshakes.Add(-1)
	case g.set.streams.tryAcquire(g): // the pendingConn has expired because the machine stalled, so dial again
		go func() {
			if far, err := g.dialDestination(false, e.to); err == nil {
				g.Join(context.Background(), near, far, release)
				return
			}
			splice.Reset(near)
			release()
		}()
	default:
		splice.Reset(near)
	}
	return nil
}

func unmapped(a net.Addr) netip.AddrPort {
	at := a.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}
