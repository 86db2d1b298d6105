package gateway

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
)

const (
	// maxPings is low because the kernel copies each ICMP packet of the machine to all raw sockets.
	maxPings        = 1024
	pingIdleTimeout = 10 * time.Second
)

// pingSession relays the echo requests with one ICMP identifier from the container to one real address.
type pingSession struct {
	destinationConn net.Conn // a raw socket in the machine's network
	id              uint16   // the ICMP identifier that is used on destinationConn
	idle            *time.Timer
}

type pingKey struct {
	path routing.AddressPair
	id   uint16
}

// listenForPings opens the socket that receives the container's echo requests and sends the replies. The socket is stateless, so an upgraded keeper
// simply opens a new one, even for containers started by an earlier release.
func (g *Gateway) listenForPings() error {
	how := net.ListenConfig{Control: setSocketOptions(optTransparent, socketOption{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark})}
	return inNamespace(g.outer, func() error {
		c, err := how.ListenPacket(g.ctx, icmpNetwork, "0.0.0.0")
		if err != nil {
			return fmt.Errorf("open a socket for ICMP: %w", err)
		}
		g.icmp = c.(*net.IPConn)
		context.AfterFunc(g.ctx, func() { c.Close() })
		return nil
	})
}

func (g *Gateway) handleNextPing() error {
	return receiveDatagram(g.icmp, nil, func(packet, _ []byte, _ unix.Sockaddr) {
		request, ok := parseEcho(packet, echoRequest)
		if !ok {
			return
		}
		// Check the rules for each request, so that a long-running ping follows their changes.
		to, ok := g.destinationOf(request.to)
		switch way, allowed := g.routeConnection(netip.AddrPortFrom(to, 0)); {
		case !ok:
		case g.isRunningService(to):
			g.answerPing(routing.AddressPair{From: request.from, To: request.to}, request.withTypeAndID(echoReply, request.id()))
		case allowed && !way.Redirected:
			g.relayPing(request, way.To.Addr())
		}
	})
}

// isRunningService reports whether address belongs to a running service that the container may reach.
func (g *Gateway) isRunningService(address netip.Addr) bool {
	p := g.set.rules.Presence(g.System, g.Name, address)
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	return len(p.Nodes) > 0 || slices.ContainsFunc(p.Containers, func(key string) bool { return g.set.byInstance[key] != nil })
}

// answerPing sends an ICMP message to the container, against the direction of its request.
func (g *Gateway) answerPing(request routing.AddressPair, message []byte) {
	source := unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: request.To.As4()})
	_, _, _ = g.icmp.WriteMsgIP(message, source, &net.IPAddr{IP: request.From.AsSlice()}) // on error, the container sees a lost packet
}

// relayPing forwards an echo request to a real address. It drops the request if the container has too many ping sessions.
func (g *Gateway) relayPing(request echoPacket, to netip.Addr) {
	key := pingKey{routing.AddressPair{From: request.from, To: request.to}, request.id()}
	g.mu.Lock()
	p := g.pings[key]
	g.mu.Unlock()
	if p == nil {
		if !g.set.pings.tryAcquire(g) {
			return
		}
		var err error
		if p, err = g.openPingSession(key, to); err != nil {
			g.set.pings.release(g)
			return
		}
	}
	p.idle.Reset(pingIdleTimeout)
	_ = p.destinationConn.SetWriteDeadline(time.Now().Add(errorPause))       // a full socket must not delay the pings to other addresses
	_, _ = p.destinationConn.Write(request.withTypeAndID(echoRequest, p.id)) // on error, the container sees a lost packet
}

func (g *Gateway) openPingSession(key pingKey, to netip.Addr) (*pingSession, error) {
	far, err := g.set.dialICMP(g.ctx, to)
	if err != nil {
		return nil, err
	}
	p := &pingSession{destinationConn: far, id: g.set.allocatePingID()}
	ctx, end := context.WithCancel(g.ctx)
	p.idle = time.AfterFunc(pingIdleTimeout, end)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pings[key] = p
	context.AfterFunc(ctx, func() {
		g.mu.Lock()
		delete(g.pings, key)
		g.mu.Unlock()
		far.Close()
		p.idle.Stop()
		g.set.releasePingID(p.id)
		g.set.pings.release(g)
	})
	if err := attachEchoReplyFilter(far.(syscall.Conn), p.id); err != nil {
		end()
	}
	go func() {
		defer end() // an ICMP error also ends the session; the next request opens a new one
		for err := error(nil); err == nil; {
			err = receiveDatagram(far, nil, func(packet, _ []byte, _ unix.Sockaddr) {
				if reply, ok := parseEcho(packet, echoReply); ok && reply.id() == p.id {
					g.answerPing(key.path, reply.withTypeAndID(echoReply, key.id))
				}
			})
		}
	}()
	return p, nil
}

// dialICMP opens a raw ICMP socket. An unprivileged ping socket would need this process's group in the machine's ping_group_range.
func dialICMP(ctx context.Context, to netip.Addr) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, icmpNetwork, to.String())
}

// allocatePingID returns an ICMP identifier that no other ping session uses, so that no container gets another's replies.
func (s *Set) allocatePingID() uint16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := uint16(rand.N(math.MaxUint16))
	for s.pingIDs[id] { // terminates, because there are far fewer sessions than identifiers
		id++
	}
	s.pingIDs[id] = true
	return id
}

func (s *Set) releasePingID(id uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pingIDs, id)
}

func attachEchoReplyFilter(c syscall.Conn, id uint16) error {
	return attachFilter(c, []unix.SockFilter{
		{Code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH}, // loads the length of the IP header
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_IND},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: echoReply, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_IND, K: echoIDOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(id), Jf: 1},
		{Code: unix.BPF_RET, K: filterKeepPacket},
		{Code: unix.BPF_RET, K: filterDropPacket},
	})
}

// ICMP constants: the network name for package net, the echo message types, and the field offsets and size of an echo header.
const (
	icmpNetwork                                       = "ip4:1"
	echoReply, echoRequest                            = 0, 8
	echoChecksumOffset, echoIDOffset, echoHeaderBytes = 2, 4, 8
)

type echoPacket struct {
	from, to netip.Addr
	message  []byte // the ICMP message, without the IP header
}

// parseEcho parses an IPv4 ICMP packet. ok is false unless it is an intact echo message of the given type.
func parseEcho(packet []byte, kind byte) (e echoPacket, ok bool) {
	if len(packet) < ipHeaderBytes {
		return echoPacket{}, false
	}
	headerLength := int(packet[0]&0x0f) * 4
	if headerLength < ipHeaderBytes || len(packet) < headerLength+echoHeaderBytes {
		return echoPacket{}, false
	}
	e = echoPacket{netip.AddrFrom4([4]byte(packet[ipSourceOffset:])), netip.AddrFrom4([4]byte(packet[ipDestinationOffset:])), packet[headerLength:]}
	return e, e.message[0] == kind && e.message[1] == 0 && checksum(0, e.message) == 0
}

func (e echoPacket) id() uint16 { return binary.BigEndian.Uint16(e.message[echoIDOffset:]) }

// withTypeAndID changes the message's type and identifier in place, updates its checksum, and returns it.
func (e echoPacket) withTypeAndID(kind byte, id uint16) []byte {
	e.message[0] = kind
	binary.BigEndian.PutUint16(e.message[echoIDOffset:], id)
	clear(e.message[echoChecksumOffset:echoIDOffset])
	binary.BigEndian.PutUint16(e.message[echoChecksumOffset:], checksum(0, e.message))
	return e.message
}
