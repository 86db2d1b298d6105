package mesh

import (
	"encoding/binary"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// preferStableSource keeps the socket from sending from temporary IPv6 addresses, which peers would remember (RFC 5014).
func preferStableSource(c *net.UDPConn) {
	const addrPreferences, preferPublic = 72, 2 // IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails harmlessly on an IPv4 socket
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, addrPreferences, preferPublic)
		})
	}
}

// enableICMPErrors makes the kernel also report "host unreachable" errors on the socket.
func enableICMPErrors(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_RECVERR, 1)
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_RECVERR, 1)
	})
}

// segmentSize returns the size of each packet in a batched (UDP GSO) write of total bytes, and the control message that sets that size, if any.
func segmentSize(oob []byte, total int) (size int, msg []byte) {
	for len(oob) > 0 {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		if err != nil {
			break
		}
		if h.Level == unix.IPPROTO_UDP && h.Type == unix.UDP_SEGMENT {
			return int(binary.NativeEndian.Uint16(data)), oob[:len(oob)-len(rest)]
		}
		oob = rest
	}
	return total, nil
}

// disableFragmentation forbids IP fragmentation on a socket, as QUIC does, and also calls enableICMPErrors.
func disableFragmentation(network, address string, raw syscall.RawConn) error {
	_ = raw.Control(func(fd uintptr) { // any error is returned by the second Control call below
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_MTU_DISCOVER, syscall.IP_PMTUDISC_PROBE)
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_MTU_DISCOVER, syscall.IPV6_PMTUDISC_PROBE)
	})
	return enableICMPErrors(network, address, raw)
}
