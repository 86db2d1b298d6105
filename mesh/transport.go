package mesh

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	gossipPrefix = 0x2a            // first byte of our datagrams; see doc.go
	gossipPacket = packetSize - 16 // leaves room for the prefix, and for the checksum that memberlist does not count
	packetQueue  = 1024            // datagrams that wait for memberlist; more are dropped
	fakePort     = 7878
)

// transport gives memberlist its datagrams and streams.
//
// memberlist treats the address as part of a node's identity, and refuses a live node that has moved. So it never sees
// real addresses. Each node has a constant fake address derived from its id. transport translates that to the real
// address, which travels in a gossip tag (addrTag).
type transport struct {
	m       *Mesh
	arrived chan *memberlist.Packet
	packets chan *memberlist.Packet // have passed the guard
	streams chan net.Conn
	once    sync.Once
	done    chan struct{}
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(m *Mesh) *transport {
	return &transport{m: m, arrived: make(chan *memberlist.Packet, packetQueue), packets: make(chan *memberlist.Packet),
		streams: make(chan net.Conn), done: make(chan struct{})}
}

// fakeIP returns the constant address by which memberlist knows the node.
func fakeIP(id string) net.IP {
	b, err := lowerBase32.DecodeString(id)
	ip := make(net.IP, net.IPv6len)
	ip[0] = 0xfd // unique local: never routed
	if err == nil {
		copy(ip[1:], b)
	}
	return ip
}

// fakeName returns the node's name and fake address in the form that memberlist's Join takes.
func fakeName(id string) string {
	return fmt.Sprintf("%s/[%s]:%d", id, fakeIP(id), fakePort)
}

// readPackets copies gossip datagrams from quic-go's short queue (32 packets) to ours. The loop must do nothing else,
// or that queue overflows.
func (t *transport) readPackets(ctx context.Context) {
	buf := make([]byte, 1500)
	for {
		n, from, err := t.m.tr.ReadNonQUICPacket(ctx, buf)
		if err != nil {
			return
		}
		if n < 2 || buf[0] != gossipPrefix {
			continue
		}
		t.offer(buf[1:n], from)
	}
}

func (t *transport) offer(data []byte, from net.Addr) {
	p := &memberlist.Packet{Buf: append([]byte(nil), data...), From: from, Timestamp: time.Now()}
	select {
	case t.arrived <- p:
	default: // queue full: drop it, as the network might
	}
}

// guardPackets hands memberlist the datagrams that pass the guard.
func (t *transport) guardPackets(ctx context.Context) {
	refusals := log.New(&logBridge{log: t.m.log}, "[ERR] ", 0)
	for {
		select {
		case p := <-t.arrived:
			if err := t.m.gossip.guard.validateDatagram(p.Buf); err != nil {
				refusals.Printf("datagram from %v: %v", p.From, err)
				continue
			}
			select {
			case t.packets <- p:
			case <-ctx.Done():
			}
		case <-ctx.Done():
			return
		}
	}
}

func (t *transport) guarded(c net.Conn) net.Conn {
	return &validatedGossipStream{Conn: c, guard: &t.m.gossip.guard}
}

// acceptStreams hands gossip streams to memberlist.
func (t *transport) acceptStreams(l net.Listener) {
	defer l.Close()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case t.streams <- t.guarded(c):
		case <-t.done:
			_ = c.Close()
			return
		}
	}
}

func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return fakeIP(t.m.id.ID), fakePort, nil
}

// WriteToAddress sends one datagram. Its errors look like a socket's, because only then does memberlist go on to
// indirect probes.
func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if to.Name == t.m.id.ID { // answers to our own queries
		t.offer(b, t.m.udp.LocalAddr())
		return time.Now(), nil
	}
	where := t.m.paths.destinationAddress(to.Name)
	if !where.IsValid() {
		t.m.rejoin.wake() // finds the node and proves its address
		return time.Time{}, writeError(fmt.Errorf("%w for %q", ErrUnknownNode, to.Name))
	}
	if err := t.send(b, where); err != nil {
		return time.Time{}, writeError(err)
	}
	return time.Now(), nil
}

func (t *transport) send(b []byte, where netip.AddrPort) error {
	packet := make([]byte, 1+len(b))
	packet[0] = gossipPrefix
	copy(packet[1:], b)
	_, err := t.m.tr.WriteTo(packet, net.UDPAddrFromAddrPort(where))
	return err
}

func writeError(err error) error { return &net.OpError{Op: "write", Net: "udp", Err: err} }

func (t *transport) DialAddressTimeout(to memberlist.Address, d time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.m.ctx, d)
	defer cancel()
	c, err := t.m.Dial(ctx, to.Name, ProtoGossip)
	if err != nil {
		return nil, err
	}
	return t.guarded(c), nil
}

var errNoName = errors.New("gossip needs the node's id")

func (t *transport) WriteTo([]byte, string) (time.Time, error) {
	return time.Time{}, writeError(errNoName)
}

func (t *transport) DialTimeout(string, time.Duration) (net.Conn, error) { return nil, errNoName }

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streams }

// Shutdown ends the streams; the socket belongs to Mesh.
func (t *transport) Shutdown() error {
	t.once.Do(func() { close(t.done) })
	return nil
}
