package drbd

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

var nativeEndian = binary.NativeEndian

func findNetlinkFamily(name string) (uint16, error) {
	answer, err := genericNetlinkRequest(unix.GENL_ID_CTRL, unix.CTRL_CMD_GETFAMILY, stringAttribute(unix.CTRL_ATTR_FAMILY_NAME, name))
	if err != nil {
		return 0, err
	}
	for len(answer) > unix.SizeofNlAttr {
		if nativeEndian.Uint16(answer[2:]) == unix.CTRL_ATTR_FAMILY_ID {
			return nativeEndian.Uint16(answer[unix.SizeofNlAttr:]), nil
		}
		answer = answer[alignAttributeLength(int(nativeEndian.Uint16(answer))):]
	}
	return 0, errors.New("the kernel's reply does not say how to reach the DRBD module (the netlink family id is missing)")
}

func genericNetlinkRequest(family uint16, command byte, parts ...[]byte) ([]byte, error) {
	const version = 1
	answer, err := netlinkRoundTrip(unix.NETLINK_GENERIC, netlinkMessage(family, 0, []byte{command, version, 0, 0}, slices.Concat(parts...)))
	if err != nil {
		return nil, err
	}
	return answer[unix.GENL_HDRLEN:], nil
}

func netlinkMessage(kind, flags uint16, parts ...[]byte) []byte {
	out := append(make([]byte, unix.SizeofNlMsghdr), slices.Concat(parts...)...)
	nativeEndian.PutUint32(out, uint32(len(out)))
	nativeEndian.PutUint16(out[4:], kind)
	nativeEndian.PutUint16(out[6:], flags|unix.NLM_F_REQUEST)
	return out
}

// netlinkRoundTrip sends a netlink message, and returns the body of the first reply. If there is none, the error is EAGAIN.
func netlinkRoundTrip(protocol int, sent []byte) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if err := unix.Sendto(fd, sent, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, err
	}
	buffer := make([]byte, 16<<10)
	n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT) // the kernel has already replied when Sendto returns
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(buffer[:n])
	if err != nil {
		return nil, err
	}
	if messages[0].Header.Type == unix.NLMSG_ERROR {
		return nil, unix.Errno(-int32(nativeEndian.Uint32(messages[0].Data)))
	}
	return messages[0].Data, nil
}

func alignAttributeLength(length int) int {
	return (length + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
}

func netlinkAttribute(kind uint16, value []byte) []byte {
	length := unix.SizeofNlAttr + len(value)
	out := make([]byte, alignAttributeLength(length))
	nativeEndian.PutUint16(out, uint16(length))
	nativeEndian.PutUint16(out[2:], kind)
	copy(out[unix.SizeofNlAttr:], value)
	return out
}

func nestedAttribute(kind uint16, parts ...[]byte) []byte {
	return netlinkAttribute(kind|unix.NLA_F_NESTED, slices.Concat(parts...))
}

func stringAttribute(kind uint16, value string) []byte {
	return netlinkAttribute(kind, []byte(value+"\x00"))
}
func uint32Attribute(kind uint16, value uint32) []byte {
	return netlinkAttribute(kind, nativeEndian.AppendUint32(nil, value))
}

func sockaddrAttribute(kind uint16, value netip.AddrPort) []byte {
	sockaddr := make([]byte, unix.SizeofSockaddrInet4)
	nativeEndian.PutUint16(sockaddr, unix.AF_INET)
	binary.BigEndian.PutUint16(sockaddr[2:], value.Port())
	copy(sockaddr[4:], value.Addr().AsSlice())
	return netlinkAttribute(kind, sockaddr)
}
