package gateway

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// Sizes of the IP and TCP headers without options, offsets of their fields, and TCP flags.
const (
	ipHeaderBytes, tcpHeaderBytes                                  = 20, 20
	ipSourceOffset, ipDestinationOffset                            = 12, 16
	tcpSequenceOffset, tcpAckOffset, tcpLength, tcpFlags, tcpCheck = 4, 8, 12, 13, 16
	flagSYN, flagRST, flagACK                                      = 0x02, 0x04, 0x10
	ip6HeaderBytes, ip6LengthOffset, ip6SourceOffset               = 40, 4, 8
	plainIPv6                                                      = 0x60 // the first byte of an IPv6 packet without a traffic class
	plainIPv4                                                      = 0x45 // the first byte of an IPv4 packet without options
)

// Return values of a classic BPF socket filter.
const filterDropPacket, filterKeepPacket = 0, math.MaxUint32

// filterSYNs attaches a socket filter that returns syn for the container's SYNs, and other for all other packets. SYNs that the gateway re-injects
// are marked, and count as other.
func filterSYNs(c syscall.Conn, tcpOffset, syn, other uint32) error {
	const mark = math.MaxUint32 - 0x1000 + 1 + 20 // SKF_AD_OFF + SKF_AD_MARK
	return attachFilter(c, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: tcpOffset + tcpFlags},
		{Code: unix.BPF_ALU | unix.BPF_AND, K: flagSYN | flagACK},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: flagSYN, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: mark},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: 0, Jf: 1},
		{Code: unix.BPF_RET, K: syn},
		{Code: unix.BPF_RET, K: other},
	})
}

func attachFilter(c syscall.Conn, code []unix.SockFilter) error {
	return unixnet.WithFD(c, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
	})
}

type tcpPacket []byte

func (s tcpPacket) isIPv6() bool { return s[0] == plainIPv6 }

func (s tcpPacket) isValid() bool {
	return len(s) >= ipHeaderBytes+tcpHeaderBytes && s[0] == plainIPv4 || len(s) >= ip6HeaderBytes+tcpHeaderBytes && s.isIPv6()
}

// parts splits the packet. In both versions of IP, the two addresses end the header.
func (s tcpPacket) parts() (before, source, destination, tcp []byte) {
	first, end := ipSourceOffset, ipHeaderBytes
	if s.isIPv6() {
		first, end = ip6SourceOffset, ip6HeaderBytes
	}
	return s[:first], s[first : (first+end)/2], s[(first+end)/2 : end], s[end:]
}

func (s tcpPacket) endpoints() endpointPair {
	at := func(address, port []byte) netip.AddrPort {
		host, _ := netip.AddrFromSlice(address)
		return netip.AddrPortFrom(host, binary.BigEndian.Uint16(port))
	}
	_, source, destination, tcp := s.parts()
	return endpointPair{at(source, tcp), at(destination, tcp[2:])}
}

func (s tcpPacket) buildRSTReply() tcpPacket {
	before, source, destination, syn := s.parts()
	r := tcpPacket(slices.Concat(before, destination, source, syn[2:4], syn[:2], make([]byte, tcpHeaderBytes-4)))
	if r.isIPv6() {
		binary.BigEndian.PutUint16(r[ip6LengthOffset:], tcpHeaderBytes)
	}
	tcp := r[len(r)-tcpHeaderBytes:]
	binary.BigEndian.PutUint32(tcp[tcpAckOffset:], binary.BigEndian.Uint32(syn[tcpSequenceOffset:])+1)
	tcp[tcpLength], tcp[tcpFlags] = tcpHeaderBytes/4<<4, flagRST|flagACK
	return r
}

// setChecksum computes the TCP checksum, which a veth device leaves incomplete. For IPv4, the kernel fills in the IP length and checksum.
func (s tcpPacket) setChecksum() {
	before, _, _, tcp := s.parts()
	check := tcp[tcpCheck:][:2]
	clear(check)
	binary.BigEndian.PutUint16(check, checksum(uint32(unix.IPPROTO_TCP+len(tcp)), s[len(before):]))
}

// checksum returns the internet checksum (RFC 1071) of at most 64 KiB of data, starting from the partial sum given.
func checksum(sum uint32, data []byte) uint16 {
	for i, b := range data {
		sum += uint32(b) << (8 - i%2*8)
	}
	for sum > math.MaxUint16 {
		sum = sum>>16 + sum&math.MaxUint16
	}
	return ^uint16(sum)
}
