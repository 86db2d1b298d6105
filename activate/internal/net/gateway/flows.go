package gateway

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxDatagram = 64 << 10
	dnsPort     = 53

	// How long a flow may be idle.
	flowIdle     = 2 * time.Minute
	flowIgnored  = 30 * time.Second // it has never got a reply
	flowAnswered = time.Second      // of DNS, without an open question: resolvers use each port once
)

// buffers are taken when there is something to read.
var buffers = sync.Pool{New: func() any { return new([maxDatagram]byte) }}

// flow is the datagrams between one socket of the container and one destination.
type flow struct {
	near, far      net.Conn
	isDNS          bool
	idle           *time.Timer
	sent, received atomic.Int64
}

// receive waits for a datagram, and calls f with it.
func receive(c net.Conn, control []byte, f func(data, control []byte, from unix.Sockaddr)) (failed error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Read(func(fd uintptr) bool {
		buf := buffers.Get().(*[maxDatagram]byte)
		defer buffers.Put(buf)
		n, controlBytes, _, from, err := unix.Recvmsg(int(fd), buf[:], control, 0)
		if failed = err; err == nil {
			f(buf[:n], control[:controlBytes], from)
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	return cmp.Or(err, failed)
}

// takeDatagram passes on one of the first datagrams of a flow. Later ones arrive at the flow's own socket.
func (g *Gateway) takeDatagram() error {
	return receive(g.udp, make([]byte, unix.CmsgSpace(unix.SizeofSockaddrInet4)), func(data, control []byte, from unix.Sockaddr) {
		messages, _ := unix.ParseSocketControlMessage(control)
		if len(messages) != 1 {
			return
		}
		if to, err := unix.ParseOrigDstAddr(&messages[0]); err == nil {
			if f := g.flowOf(ends{addrPort(from), addrPort(to)}); f != nil {
				f.pass(f.far, &f.sent, data)
			}
		}
	})
}

func addrPort(a unix.Sockaddr) netip.AddrPort {
	at := a.(*unix.SockaddrInet4)
	return netip.AddrPortFrom(netip.AddrFrom4(at.Addr), uint16(at.Port))
}

// flowOf returns nil if there can be no such flow.
func (g *Gateway) flowOf(e ends) *flow {
	g.mu.Lock()
	f := g.flows[e]
	g.mu.Unlock()
	if f != nil || !g.set.flows.take(g) {
		return f
	}
	f, err := g.openFlow(e)
	if err != nil {
		g.set.flows.release(g)
	}
	return f
}

func (g *Gateway) openFlow(e ends) (_ *flow, err error) {
	f := &flow{isDNS: e.to.Port() == dnsPort}
	if f.far, err = g.connect(true, e.to); err != nil {
		return nil, err
	}
	if f.near, err = g.dialOutside(g.ctx, true, e.to, e.from); err != nil {
		return nil, errors.Join(err, f.far.Close())
	}
	ctx, end := context.WithCancel(g.ctx)
	f.idle = time.AfterFunc(flowIgnored, end)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flows[e] = f
	context.AfterFunc(ctx, func() {
		g.mu.Lock()
		delete(g.flows, e)
		g.mu.Unlock()
		f.near.Close()
		f.far.Close()
		f.idle.Stop()
		g.set.flows.release(g)
	})
	relay := func(to, from net.Conn, count *atomic.Int64) {
		defer end()
		for err := error(nil); err == nil; {
			err = receive(from, nil, func(data, _ []byte, _ unix.Sockaddr) { f.pass(to, count, data) })
		}
	}
	go relay(f.far, f.near, &f.sent)
	go relay(f.near, f.far, &f.received)
	return f, nil
}

func (f *flow) pass(to net.Conn, count *atomic.Int64, data []byte) {
	count.Add(1)
	switch received := f.received.Load(); {
	case received == 0:
		f.idle.Reset(flowIgnored)
	case f.isDNS && received >= f.sent.Load():
		f.idle.Reset(flowAnswered)
	default:
		f.idle.Reset(flowIdle)
	}
	if _, err := to.Write(data); err != nil { // the next flow may find another way
		f.idle.Reset(0)
	}
}
