package address

import (
	"encoding/binary"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// diagInfo is the attribute INET_DIAG_INFO, which has a struct tcp_info.
const diagInfo = 2

// AnsweredWithin reports whether an open TCP connection with one of the local ports has lately sent data.
// It looks at the network namespace of the calling thread.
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

// readInfo takes what it needs from the attributes that follow a struct inet_diag_msg.
func (c *socket) readInfo(attributes []byte) {
	for len(attributes) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if size < unix.SizeofRtAttr || size > len(attributes) {
			return
		}
		if binary.NativeEndian.Uint16(attributes[2:]) == diagInfo {
			var info unix.TCPInfo
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unix.SizeofTCPInfo), attributes[unix.SizeofRtAttr:size])
			c.hasSent = info.Data_segs_out > 0
			c.silence = time.Duration(info.Last_data_sent) * time.Millisecond
		}
		attributes = attributes[min(len(attributes), (size+unix.RTA_ALIGNTO-1)&^(unix.RTA_ALIGNTO-1)):]
	}
}
