package mesh

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/net/ipv4"
)

// virtualNodePrefix contains one placeholder address for each node, which means "use the node's current path". It is IPv6's discard prefix, so no real
// machine has such an address.
var virtualNodePrefix = netip.MustParsePrefix("100::/64")

func (s shortNodeID) virtualAddr() netip.AddrPort {
	ip := virtualNodePrefix.Addr().As16()
	copy(ip[len(ip)-len(s):], s[:])
	return netip.AddrPortFrom(netip.AddrFrom16(ip), fakePort)
}

func isVirtualNodeAddr(a netip.AddrPort) bool { return virtualNodePrefix.Contains(a.Addr()) }

func nodeOfVirtualAddr(a netip.AddrPort) shortNodeID {
	ip := a.Addr().As16()
	return shortNodeID(ip[len(ip)-len(shortNodeID{}):])
}

func addrPortOf(a net.Addr) netip.AddrPort {
	u, _ := a.(*net.UDPAddr)
	return plain(u.AddrPort())
}

func isPastHandshake(packet []byte) bool { return len(packet) > 0 && packet[0]&0xc0 == 0x40 }

// routingSocket sits between QUIC and the UDP socket. It sends each packet on its node's current path, and unwraps relayed packets, so that a
// connection survives a change of path.
type routingSocket struct {
	net.PacketConn
	paths *pathRouter
}

func newRoutingSocket(c net.PacketConn, ps *pathRouter) net.PacketConn {
	s := routingSocket{c, ps}
	if udp, ok := c.(*net.UDPConn); ok {
		return &batchSocket{s, udp, ipv4.NewPacketConn(udp)}
	}
	return &s
}

// ReadFrom reads the next packet. For a packet that is not meant for QUIC or gossip, it returns an empty packet, which QUIC ignores.
func (s *routingSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.PacketConn.ReadFrom(b)
	if err == nil && isEnvelope(b[:n]) {
		n, from = s.paths.receiveEnvelope(b[:n], from)
	}
	return n, from, err
}

func (s *routingSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	if p, ok := s.paths.shouldReroutePacket(b, addrPortOf(to)); ok {
		s.paths.sendPacket(p, b)
		return len(b), nil
	}
	_, err := s.PacketConn.WriteTo(b, to)
	return len(b), ignoreTransientSendError(b, err)
}

// ignoreTransientSendError hides a missing route or a local firewall drop from an established connection. quic-go would close the connection,
// although the route may return or another path may work.
func ignoreTransientSendError(packet []byte, err error) error {
	if err == nil || !isPastHandshake(packet) {
		return err
	}
	// EINVAL and EACCES come from routes of the types blackhole and prohibit.
	for _, loss := range []error{syscall.ENETUNREACH, syscall.EHOSTUNREACH, syscall.ENETDOWN, syscall.EADDRNOTAVAIL, syscall.ENODEV,
		syscall.ENOBUFS, syscall.EPERM, syscall.EINVAL, syscall.EACCES} {
		if errors.Is(err, loss) {
			return nil
		}
	}
	return err
}

// batchSocket adds the methods with which quic-go moves many packets in one system call.
type batchSocket struct {
	routingSocket
	udp   *net.UDPConn
	batch *ipv4.PacketConn // despite its type, this connection also reads IPv6 packets
}

func (s *batchSocket) SyscallConn() (syscall.RawConn, error) { return s.udp.SyscallConn() }
func (s *batchSocket) SetReadBuffer(n int) error             { return s.udp.SetReadBuffer(n) }
func (s *batchSocket) SetWriteBuffer(n int) error            { return s.udp.SetWriteBuffer(n) }

// ReadMsgUDP exists only to implement quic.OOBCapablePacketConn. quic-go reads with ReadBatch.
func (s *batchSocket) ReadMsgUDP(b, _ []byte) (n, oobn, flags int, from *net.UDPAddr, err error) {
	n, addr, err := s.ReadFrom(b)
	from, _ = addr.(*net.UDPAddr)
	return n, 0, 0, from, err
}

func (s *batchSocket) ReadBatch(msgs []ipv4.Message, flags int) (int, error) {
	n, err := s.batch.ReadBatch(msgs, flags)
	for i := range n {
		msg := &msgs[i]
		if b := msg.Buffers[0][:msg.N]; isEnvelope(b) {
			msg.N, msg.Addr = s.paths.receiveEnvelope(b, msg.Addr)
			msg.NN = 0 // drop the socket control messages, which describe only the last hop
		}
	}
	return n, err
}

func (s *batchSocket) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	if p, ok := s.paths.shouldReroutePacket(b, plain(to.AddrPort())); ok {
		var size int
		size, oob = segmentSize(oob, len(b)) // drop the other control messages, which belong to the old path
		direct := s.paths.currentPath(p).addr
		if !direct.IsValid() {
			for packet := range slices.Chunk(b, size) {
				s.paths.sendPacket(p, packet)
			}
			return len(b), len(oob), nil
		}
		to = net.UDPAddrFromAddrPort(direct)
	}
	_, _, err = s.udp.WriteMsgUDP(b, oob, to)
	return len(b), len(oob), ignoreTransientSendError(b, err)
}
