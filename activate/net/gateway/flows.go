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

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	maxDatagramBytes = 64 << 10
	dnsPort          = 53

	// Idle timeouts of a UDP flow.
	flowIdleTimeout        = 2 * time.Minute
	unansweredFlowTimeout  = 30 * time.Second // the idle timeout of a UDP flow that has never had a reply
	answeredDNSFlowTimeout = time.Second      // the idle timeout of a DNS flow with no open query; it is short because resolvers use each port only once
)

// datagramBufferPool provides buffers only when a datagram is ready, so that idle flows hold none.
var datagramBufferPool = sync.Pool{New: func() any { return new([maxDatagramBytes]byte) }}

type udpFlow struct {
	containerConn, destinationConn net.Conn
	isDNS                          bool
	patience                       time.Duration // the idle timeout until the first reply
	idle                           *time.Timer
	sent, received                 atomic.Int64
}

func receiveDatagram(c net.Conn, control []byte, f func(data, control []byte, from unix.Sockaddr)) (failed error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Read(func(fd uintptr) bool {
		buf := datagramBufferPool.Get().(*[maxDatagramBytes]byte)
		defer datagramBufferPool.Put(buf)
		n, controlBytes, _, from, err := unix.Recvmsg(int(fd), buf[:], control, 0)
		if failed = err; err == nil {
			f(buf[:n], control[:controlBytes], from)
		}
		return !errors.Is(err, unix.EAGAIN)
	})
	return cmp.Or(err, failed)
}

// receiveWithEndpoints calls f with the next datagram of a socket that reports original destinations.
func receiveWithEndpoints(c net.Conn, f func(data []byte, e endpointPair)) error {
	return receiveDatagram(c, make([]byte, 2*unix.CmsgSpace(unix.SizeofSockaddrInet6)), func(data, control []byte, from unix.Sockaddr) {
		messages, _ := unix.ParseSocketControlMessage(control)
		if len(messages) == 0 {
			return
		}
		if to, err := unix.ParseOrigDstAddr(&messages[0]); err == nil {
			f(data, endpointPair{addrPort(from), addrPort(to)})
		}
	})
}

// forwardFirstDatagram forwards a datagram from the shared UDP listener, and opens its flow. Later datagrams arrive at the flow's own socket.
func (g *Gateway) forwardFirstDatagram() error {
	return receiveWithEndpoints(g.udp, func(data []byte, e endpointPair) {
		if f := g.getOrOpenUDPFlow(e); f != nil {
			f.forwardDatagram(f.destinationConn, &f.sent, data)
		}
	})
}

func addrPort(a unix.Sockaddr) netip.AddrPort {
	if at, ok := a.(*unix.SockaddrInet6); ok {
		return netip.AddrPortFrom(netip.AddrFrom16(at.Addr).Unmap(), uint16(at.Port))
	}
	at := a.(*unix.SockaddrInet4)
	return netip.AddrPortFrom(netip.AddrFrom4(at.Addr), uint16(at.Port))
}

// getOrOpenUDPFlow returns the flow between two endpoints, or nil if it cannot be opened or the limit is reached.
func (g *Gateway) getOrOpenUDPFlow(e endpointPair) *udpFlow {
	g.mu.Lock()
	f := g.flows[e]
	g.mu.Unlock()
	if f != nil || !g.set.flows.tryAcquire(g) {
		return f
	}
	f, err := g.openUDPFlow(e)
	if err != nil {
		g.set.flows.release(g)
	}
	return f
}

func (g *Gateway) openUDPFlow(e endpointPair) (_ *udpFlow, err error) {
	f := &udpFlow{isDNS: e.to.Port() == dnsPort, patience: unansweredFlowTimeout}
	if _, isContainer := g.set.peers.directory.Load().At(g.Endpoint(), e.to.Addr()); isContainer { // on the same node, it could reply at any time
		f.patience = flowIdleTimeout
	}
	if f.destinationConn, err = g.dialDestination(true, e.to); err != nil {
		return nil, err
	}
	if f.containerConn, err = g.dialFromGatewayNamespace(g.ctx, true, e.to, e.from); err != nil {
		return nil, errors.Join(err, f.destinationConn.Close())
	}
	ctx, end := context.WithCancel(g.ctx)
	f.idle = time.AfterFunc(f.patience, end)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flows[e] = f
	context.AfterFunc(ctx, func() {
		g.mu.Lock()
		delete(g.flows, e)
		g.mu.Unlock()
		f.containerConn.Close()
		f.destinationConn.Close()
		f.idle.Stop()
		g.set.flows.release(g)
	})
	relay := func(to, from net.Conn, count *atomic.Int64) {
		defer end()
		for err := error(nil); err == nil; {
			err = receiveDatagram(from, nil, func(data, _ []byte, _ unix.Sockaddr) { f.forwardDatagram(to, count, data) })
		}
	}
	go relay(f.destinationConn, f.containerConn, &f.sent)
	go relay(f.containerConn, f.destinationConn, &f.received)
	return f, nil
}

func (f *udpFlow) forwardDatagram(to net.Conn, count *atomic.Int64, data []byte) {
	count.Add(1)
	switch received := f.received.Load(); {
	case received == 0:
		f.idle.Reset(f.patience)
	case f.isDNS && received >= f.sent.Load():
		f.idle.Reset(answeredDNSFlowTimeout)
	default:
		f.idle.Reset(flowIdleTimeout)
	}
	if _, err := to.Write(data); err != nil { // after a failed write, end this UDP flow, because a new flow may find another route
		f.idle.Reset(0)
	}
}

// refuseDatagrams makes the UDP sockets that Dial has handed out fail. They keep the gateway's namespace alive, and would otherwise send into it for
// as long as their clients do, although the container's successor has another gateway.
func (g *Gateway) refuseDatagrams() {
	rule := netlink.NewRule()
	rule.IPProto, rule.Type = unix.IPPROTO_UDP, unix.FR_ACT_UNREACHABLE
	_ = inNamespace(g.outer, func() error { return netlink.RuleAdd(rule) }) // it fails for a gateway that was never set up
}
