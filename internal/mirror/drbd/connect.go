package drbd

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// drbdsetup takes the secret only as an argument, which every user can read. So this one request goes to the kernel by
// generic netlink. The numbers are those of linux/drbd_genl.h.
const (
	commandConnect = 10
	codeNoError    = 101

	attrContext  = 2
	attrResource = 2
	attrOwn      = 3
	attrPeer     = 4

	attrNet           = 5
	attrSecret        = 1
	attrHMAC          = 2
	attrChecksums     = 5
	attrProtocol      = 6
	attrConnectPause  = 7  // seconds
	attrPingInterval  = 9  // seconds
	attrPingTimeout   = 10 // tenths of a second
	attrBuffers       = 14 // pages
	attrDiscardMyData = 25
	attrSocketCheck   = 34 // tenths of a second

	protocolC = 3
)

var native = binary.NativeEndian

// connect leaves the policies for a split brain at their default, which is to disconnect.
func (s slot) connect(ctx context.Context, secret string, follows bool) error {
	secret = fmt.Sprintf("%.24x", sha256.Sum256([]byte("drbd "+secret))) // DRBD takes 63 bytes
	if os.Getenv(rootVariable) != "" {
		return drbdsetup(ctx, "connect", s.minor(), secret, strconv.FormatBool(follows))
	}
	var discard byte
	if follows {
		discard = 1
	}
	family, err := findFamily("drbd")
	if err != nil {
		return fmt.Errorf("find DRBD in the kernel: %w", err)
	}
	noMinor := native.AppendUint32(native.AppendUint32(nil, math.MaxUint32), 0)
	answer, err := request(family, commandConnect, noMinor,
		nested(attrContext, text(attrResource, s.resource()), address(attrOwn, s.own()), address(attrPeer, s.relay())),
		nested(attrNet, number(attrProtocol, protocolC), text(attrSecret, secret), text(attrHMAC, "sha256"),
			text(attrChecksums, "md5"), // equal blocks, such as unused ones, are not sent. Under emulation, SHA-1 takes six times as long
			number(attrPingInterval, 1), number(attrPingTimeout, 40), number(attrConnectPause, 1), number(attrSocketCheck, 1),
			number(attrBuffers, 4096), attribute(attrDiscardMyData, []byte{discard})))
	if err != nil {
		return fmt.Errorf("connect %s: %w", s.resource(), err)
	}
	// Below codeNoError are the results of a change of state, of which the positive ones are good.
	if code := int32(native.Uint32(answer[4:])); code <= 0 || code > codeNoError {
		return fmt.Errorf("connect %s: DRBD refuses with code %d (dmesg says more)", s.resource(), code)
	}
	return nil
}

func findFamily(name string) (uint16, error) {
	answer, err := request(unix.GENL_ID_CTRL, unix.CTRL_CMD_GETFAMILY, text(unix.CTRL_ATTR_FAMILY_NAME, name))
	if err != nil {
		return 0, err
	}
	for len(answer) > unix.SizeofNlAttr {
		if native.Uint16(answer[2:]) == unix.CTRL_ATTR_FAMILY_ID {
			return native.Uint16(answer[unix.SizeofNlAttr:]), nil
		}
		answer = answer[aligned(int(native.Uint16(answer))):]
	}
	return 0, errors.New("the answer has no family")
}

// request returns what follows the generic header in the kernel's answer.
func request(family uint16, command byte, parts ...[]byte) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_GENERIC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	const version = 1
	body := append([]byte{command, version, 0, 0}, slices.Concat(parts...)...)
	header, err := binary.Append(nil, native, unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(body)), Type: family, Flags: unix.NLM_F_REQUEST})
	if err != nil {
		return nil, err
	}
	if err := unix.Sendto(fd, append(header, body...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, err
	}
	buffer := make([]byte, 16<<10)
	n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT) // the kernel has answered within Sendto
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(buffer[:n])
	if err != nil {
		return nil, err
	}
	if messages[0].Header.Type == unix.NLMSG_ERROR {
		return nil, unix.Errno(-int32(native.Uint32(messages[0].Data)))
	}
	return messages[0].Data[unix.GENL_HDRLEN:], nil
}

func aligned(length int) int { return (length + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1) }

func attribute(kind uint16, value []byte) []byte {
	length := unix.SizeofNlAttr + len(value)
	out := make([]byte, aligned(length))
	native.PutUint16(out, uint16(length))
	native.PutUint16(out[2:], kind)
	copy(out[unix.SizeofNlAttr:], value)
	return out
}

func nested(kind uint16, parts ...[]byte) []byte {
	return attribute(kind|unix.NLA_F_NESTED, slices.Concat(parts...))
}

func text(kind uint16, value string) []byte { return attribute(kind, []byte(value+"\x00")) }
func number(kind uint16, value uint32) []byte {
	return attribute(kind, native.AppendUint32(nil, value))
}

func address(kind uint16, value netip.AddrPort) []byte {
	sockaddr := make([]byte, unix.SizeofSockaddrInet4)
	native.PutUint16(sockaddr, unix.AF_INET)
	binary.BigEndian.PutUint16(sockaddr[2:], value.Port())
	copy(sockaddr[4:], value.Addr().AsSlice())
	return attribute(kind, sockaddr)
}
