package gateway

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sizes of the headers without options, offsets in them, and flags.
const (
	ipHeader, tcpHeader                                = 20, 20
	ipSource, ipDestination                            = 12, 16
	tcpSequence, tcpAck, tcpLength, tcpFlags, tcpCheck = 4, 8, 12, 13, 16
	flagSYN, flagRST, flagACK                          = 0x02, 0x04, 0x10
	plainIPv4                                          = 0x45 // the first byte of a packet without options
)

// Results of a socket's filter.
const dropPacket, keepPacket = 0, math.MaxUint32

// filterSYNs decides about the container's SYNs, and about all other packets. The SYNs that the gateway repeats have a mark.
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
	return control(c, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
	})
}

// segment is an IPv4 packet of TCP.
type segment []byte

func (s segment) valid() bool { return len(s) >= ipHeader+tcpHeader && s[0] == plainIPv4 }

func (s segment) ends() ends {
	at := func(address, port int) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(s[address:])), binary.BigEndian.Uint16(s[port:]))
	}
	return ends{at(ipSource, ipHeader), at(ipDestination, ipHeader+2)}
}

// refusal returns the answer of a port where nobody listens.
func (s segment) refusal() segment {
	syn := s[ipHeader:]
	r := slices.Concat(s[:ipSource], s[ipDestination:ipHeader], s[ipSource:ipDestination], syn[2:4], syn[:2], make(segment, tcpHeader-4))
	tcp := r[ipHeader:]
	binary.BigEndian.PutUint32(tcp[tcpAck:], binary.BigEndian.Uint32(syn[tcpSequence:])+1)
	tcp[tcpLength], tcp[tcpFlags] = tcpHeader/4<<4, flagRST|flagACK
	return r
}

// seal sets TCP's checksum, which a veth device leaves unfinished. The kernel sets the length and the checksum of IP.
func (s segment) seal() {
	check := s[ipHeader+tcpCheck:][:2]
	clear(check)
	binary.BigEndian.PutUint16(check, checksum(uint32(unix.IPPROTO_TCP+len(s)-ipHeader), s[ipSource:]))
}

// checksum returns the internet checksum (RFC 1071) of at most 64 KiB of data, beginning with the given sum.
func checksum(sum uint32, data []byte) uint16 {
	for i, b := range data {
		sum += uint32(b) << (8 - i%2*8)
	}
	for sum > math.MaxUint16 {
		sum = sum>>16 + sum&math.MaxUint16
	}
	return ^uint16(sum)
}
