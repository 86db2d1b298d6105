package address

import (
	"encoding/binary"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// inetDiagInfo is the netlink attribute INET_DIAG_INFO, which contains a struct tcp_info.
const inetDiagInfo = 2

// AnsweredWithin reports whether an open TCP connection on one of the ports, in the calling thread's network namespace, sent data within span.
func AnsweredWithin(span time.Duration, ports []int) (answered bool, err error) {
	s := sockets{withInfo: true}
	defer s.close()
	var numbers []uint16
	for _, port := range ports[:min(len(ports), portsPerRound)] {
		numbers = append(numbers, uint16(port))
	}
	err = s.below([]uint8{unix.AF_INET, unix.AF_INET6}, numbers, 1<<stateEstablished, func(c socket) {
		answered = answered || c.hasSent && c.silence <= span
	})
	return answered, err
}

// parseTCPInfo reads when the socket last sent data, from the netlink attributes that follow a struct inet_diag_msg.
func (c *socket) parseTCPInfo(attributes []byte) {
	for len(attributes) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if size < unix.SizeofRtAttr || size > len(attributes) {
			return
		}
		if binary.NativeEndian.Uint16(attributes[2:]) == inetDiagInfo {
			var info unix.TCPInfo
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unix.SizeofTCPInfo), attributes[unix.SizeofRtAttr:size])
			c.hasSent = info.Data_segs_out > 0
			c.silence = time.Duration(info.Last_data_sent) * time.Millisecond
		}
		attributes = attributes[min(len(attributes), (size+unix.RTA_ALIGNTO-1)&^(unix.RTA_ALIGNTO-1)):]
	}
}
