package gateway

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxSYN = 1500
	// handshakeTimeout ends an attempt whose program has given up while the gateway was connecting.
	handshakeTimeout = 2 * time.Second
)

// attempt is a connection that the container has asked for. Gateway.mu guards it.
type attempt struct {
	syn     segment
	far     net.Conn    // nil while it is being made
	expires *time.Timer // set with far
}

// watchSYNs answers the container only when its destination has, so that connect(2) tells the truth.
func (g *Gateway) watchSYNs() {
	buf := make(segment, maxSYN)
	g.repeat(func() error {
		n, err := g.raw.Read(buf)
		if err == nil && buf[:n].valid() {
			g.takeSYN(slices.Clone(buf[:n]))
		}
		return err
	})
}

func (g *Gateway) takeSYN(syn segment) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch a := g.pending[syn.ends()]; {
	case a != nil && a.far != nil:
		g.send(syn)
	case a != nil:
		a.syn = syn
	case g.set.streams.take(g): // else the container repeats it
		a = &attempt{syn: syn}
		g.pending[syn.ends()] = a
		go g.try(syn.ends(), a)
	}
}

func (g *Gateway) try(e ends, a *attempt) {
	far, err := g.connect(false, e.to)
	g.set.arriving.RLock()
	defer g.set.arriving.RUnlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		delete(g.pending, e)
		g.set.streams.release(g)
		g.send(a.syn.refusal())
		return
	}
	g.set.handshakes.Add(1)
	a.far, a.expires = far, time.AfterFunc(handshakeTimeout, func() {
		if far := g.claim(e); far != nil {
			splice.Reset(far)
			g.set.streams.release(g)
			g.set.handshakes.Add(-1)
		}
	})
	g.send(a.syn)
}

func (g *Gateway) send(s segment) {
	s.seal()
	_, _ = g.raw.WriteToIP(s, &net.IPAddr{IP: s.ends().to.Addr().AsSlice()}) // the container repeats its SYN
}

// claim ends an attempt that has succeeded, and returns its connection; nil if there is none.
func (g *Gateway) claim(e ends) net.Conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.pending[e]
	if a == nil || a.far == nil {
		return nil
	}
	delete(g.pending, e)
	a.expires.Stop()
	return a.far
}

func (g *Gateway) accept() error {
	near, err := g.tcp.AcceptTCP()
	if err != nil {
		return err
	}
	e := ends{near.RemoteAddr().(*net.TCPAddr).AddrPort(), near.LocalAddr().(*net.TCPAddr).AddrPort()}
	release := func() { g.set.streams.release(g) }
	switch far := g.claim(e); {
	case far != nil:
		g.Join(context.Background(), near, far, release)
		g.set.handshakes.Add(-1)
	case g.set.streams.take(g): // a stalled machine has let the attempt expire
		go func() {
			if far, err := g.connect(false, e.to); err == nil {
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
