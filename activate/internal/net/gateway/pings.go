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

	"github.com/isonomia-mesh/isonomia/activate/internal/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	// maxPings is low because the kernel shows each ICMP packet of the machine to all raw sockets.
	maxPings = 1024
	pingIdle = 10 * time.Second
)

// ping is the echo requests from one identifier of the container to one real address.
type ping struct {
	far  net.Conn // a raw socket of the machine
	id   uint16   // the identifier there
	idle *time.Timer
}

// pingKey identifies a ping as the container sees it.
type pingKey struct {
	to netip.Addr
	id uint16
}

// listenForPings opens the socket that gets the container's echo requests, and sends the replies. The socket holds no state, so
// the keeper's next program opens another, also for the containers of an earlier release.
func (g *Gateway) listenForPings() error {
	how := net.ListenConfig{Control: with(transparent, option{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark})}
	return within(g.outer, func() error {
		c, err := how.ListenPacket(g.ctx, icmpNetwork, "0.0.0.0")
		if err != nil {
			return fmt.Errorf("open a socket for ICMP: %w", err)
		}
		g.icmp = c.(*net.IPConn)
		context.AfterFunc(g.ctx, func() { c.Close() })
		return nil
	})
}

// takePing handles one ICMP packet of the container.
func (g *Gateway) takePing() error {
	return receive(g.icmp, nil, func(packet, _ []byte, _ unix.Sockaddr) {
		request, ok := parseEcho(packet, echoRequest)
		if !ok {
			return
		}
		// The rules are asked for each request, so that a ping which runs for long follows their changes.
		switch way, allowed := g.route(netip.AddrPortFrom(request.to, 0)); {
		case g.serviceRuns(request.to):
			g.answerPing(request.to, request.with(echoReply, request.id()))
		case allowed && !way.Redirected:
			g.relayPing(request, way.To.Addr())
		}
	})
}

// serviceRuns reports whether an address is that of a running service which the container may reach.
func (g *Gateway) serviceRuns(address netip.Addr) bool {
	p := g.set.rules.Presence(g.System, g.Name, address)
	g.set.mu.Lock()
	defer g.set.mu.Unlock()
	return len(p.Nodes) > 0 || slices.ContainsFunc(p.Containers, func(key string) bool { return g.set.byInstance[key] != nil })
}

// answerPing sends an ICMP message to the container, from the address that it has pinged.
func (g *Gateway) answerPing(from netip.Addr, message []byte) {
	source := unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: from.As4()})
	_, _, _ = g.icmp.WriteMsgIP(message, source, &net.IPAddr{IP: routing.ContainerAddress.AsSlice()}) // the container sees a lost packet
}

// relayPing sends a request to a real address. It drops the request if the container has too many pings.
func (g *Gateway) relayPing(request echo, to netip.Addr) {
	key := pingKey{request.to, request.id()}
	g.mu.Lock()
	p := g.pings[key]
	g.mu.Unlock()
	if p == nil {
		if !g.set.pings.take(g) {
			return
		}
		var err error
		if p, err = g.openPing(key, to); err != nil {
			g.set.pings.release(g)
			return
		}
	}
	p.idle.Reset(pingIdle)
	_ = p.far.SetWriteDeadline(time.Now().Add(errorPause)) // a full socket must not delay the pings to other addresses
	_, _ = p.far.Write(request.with(echoRequest, p.id))    // the container sees a lost packet
}

func (g *Gateway) openPing(key pingKey, to netip.Addr) (*ping, error) {
	far, err := g.set.dialICMP(g.ctx, to)
	if err != nil {
		return nil, err
	}
	p := &ping{far: far, id: g.set.takePingID()}
	ctx, end := context.WithCancel(g.ctx)
	p.idle = time.AfterFunc(pingIdle, end)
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
	if err := keepOnlyReplies(far.(syscall.Conn), p.id); err != nil {
		end()
	}
	go func() {
		defer end() // an ICMP error ends the ping too, and the next request begins another
		for err := error(nil); err == nil; {
			err = receive(far, nil, func(packet, _ []byte, _ unix.Sockaddr) {
				if reply, ok := parseEcho(packet, echoReply); ok && reply.id() == p.id {
					g.answerPing(key.to, reply.with(echoReply, key.id))
				}
			})
		}
	}()
	return p, nil
}

// dialICMP opens a raw socket. A socket for pings would need the keeper's group in the machine's ping_group_range.
func dialICMP(ctx context.Context, to netip.Addr) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, icmpNetwork, to.String())
}

// takePingID returns an identifier that no other ping has, so that no container gets the replies for another.
func (s *Set) takePingID() uint16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := uint16(rand.N(math.MaxUint16))
	for s.pingIDs[id] { // there are far fewer pings than identifiers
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

// keepOnlyReplies has the kernel drop what is no echo reply with the given identifier.
func keepOnlyReplies(c syscall.Conn, id uint16) error {
	return attachFilter(c, []unix.SockFilter{
		{Code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH}, // the length of the IP header
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_IND},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: echoReply, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_IND, K: echoID},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(id), Jf: 1},
		{Code: unix.BPF_RET, K: keepPacket},
		{Code: unix.BPF_RET, K: dropPacket},
	})
}

// The network of ICMP for package net, the types of its echo messages, offsets in them, and the size of their header.
const (
	icmpNetwork                   = "ip4:1"
	echoReply, echoRequest        = 0, 8
	echoCheck, echoID, echoHeader = 2, 4, 8
)

// echo is an ICMP echo request or reply.
type echo struct {
	to      netip.Addr
	message []byte // without the IP header
}

// parseEcho reads an IPv4 packet of ICMP. ok is false unless it is an intact echo message of the given type.
func parseEcho(packet []byte, kind byte) (e echo, ok bool) {
	if len(packet) < ipHeader {
		return echo{}, false
	}
	headerLength := int(packet[0]&0x0f) * 4
	if headerLength < ipHeader || len(packet) < headerLength+echoHeader {
		return echo{}, false
	}
	e = echo{netip.AddrFrom4([4]byte(packet[ipDestination:])), packet[headerLength:]}
	return e, e.message[0] == kind && e.message[1] == 0 && checksum(0, e.message) == 0
}

func (e echo) id() uint16 { return binary.BigEndian.Uint16(e.message[echoID:]) }

// with changes the type and the identifier of the message in place, and returns the message.
func (e echo) with(kind byte, id uint16) []byte {
	e.message[0] = kind
	binary.BigEndian.PutUint16(e.message[echoID:], id)
	clear(e.message[echoCheck:echoID])
	binary.BigEndian.PutUint16(e.message[echoCheck:], checksum(0, e.message))
	return e.message
}
