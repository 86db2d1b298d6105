package mesh

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/net/ipv4"
)

// virtualNet holds an address for each node, which means "by whatever path leads there now". It is IPv6's discard
// prefix, so no machine has such an address.
var virtualNet = netip.MustParsePrefix("100::/64")

func (s shortID) virtual() netip.AddrPort {
	ip := virtualNet.Addr().As16()
	copy(ip[len(ip)-len(s):], s[:])
	return netip.AddrPortFrom(netip.AddrFrom16(ip), fakePort)
}

func isVirtual(a netip.AddrPort) bool { return virtualNet.Contains(a.Addr()) }

func virtualOwner(a netip.AddrPort) shortID {
	ip := a.Addr().As16()
	return shortID(ip[len(ip)-len(shortID{}):])
}

func addrPortOf(a net.Addr) netip.AddrPort {
	u, _ := a.(*net.UDPAddr)
	return plain(u.AddrPort())
}

// established reports whether the packet belongs to a QUIC connection that is past its handshake.
func established(packet []byte) bool { return len(packet) > 0 && packet[0]&0xc0 == 0x40 }

// socket lies between QUIC and the network. It sends each packet on its node's path, and unwraps relayed packets. So
// a link outlives a change of path.
type socket struct {
	net.PacketConn
	paths *paths
}

func newSocket(c net.PacketConn, ps *paths) net.PacketConn {
	s := socket{c, ps}
	if udp, ok := c.(*net.UDPConn); ok {
		return &batchSocket{s, udp, ipv4.NewPacketConn(udp)}
	}
	return &s
}

// ReadFrom returns an empty packet, which QUIC ignores, in place of one that is not for QUIC or gossip.
func (s *socket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.PacketConn.ReadFrom(b)
	if err == nil && isEnvelope(b[:n]) {
		n, from = s.paths.unwrap(b[:n], from)
	}
	return n, from, err
}

func (s *socket) WriteTo(b []byte, to net.Addr) (int, error) {
	if p, ok := s.paths.divert(b, addrPortOf(to)); ok {
		s.paths.send(p, b)
		return len(b), nil
	}
	_, err := s.PacketConn.WriteTo(b, to)
	return len(b), unlessLoss(b, err)
}

// unlessLoss hides from an open link that a route is missing or a local firewall drops its packet. quic-go would close
// the link, although the route may return or another path may work.
func unlessLoss(packet []byte, err error) error {
	if err == nil || !established(packet) {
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
	socket
	udp   *net.UDPConn
	batch *ipv4.PacketConn // reads IPv6 too
}

func (s *batchSocket) SyscallConn() (syscall.RawConn, error) { return s.udp.SyscallConn() }
func (s *batchSocket) SetReadBuffer(n int) error             { return s.udp.SetReadBuffer(n) }
func (s *batchSocket) SetWriteBuffer(n int) error            { return s.udp.SetWriteBuffer(n) }

// ReadMsgUDP completes quic.OOBCapablePacketConn. quic-go reads with ReadBatch.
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
			msg.N, msg.Addr = s.paths.unwrap(b, msg.Addr)
			msg.NN = 0 // the control messages describe the last hop only
		}
	}
	return n, err
}

func (s *batchSocket) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	if p, ok := s.paths.divert(b, plain(to.AddrPort())); ok {
		var size int
		size, oob = segmentation(oob, len(b)) // the other control messages belong to the old path
		direct := s.paths.current(p).addr
		if !direct.IsValid() {
			for packet := range slices.Chunk(b, size) {
				s.paths.send(p, packet)
			}
			return len(b), len(oob), nil
		}
		to = net.UDPAddrFromAddrPort(direct)
	}
	_, _, err = s.udp.WriteMsgUDP(b, oob, to)
	return len(b), len(oob), unlessLoss(b, err)
}
