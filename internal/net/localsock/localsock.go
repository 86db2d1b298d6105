// Package localsock asks the kernel about the addresses and sockets of this network namespace. It needs no privileges.
package localsock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// IsLocal reports whether packets for an address stay on this machine.
func IsLocal(address netip.Addr) (bool, error) {
	routes, err := netlink.RouteGet(address.Unmap().AsSlice())
	if err != nil {
		return false, fmt.Errorf("look up the route to %s: %w", address, err)
	}
	return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL, nil
}

// Protocol is the transport protocol of a socket.
type Protocol uint8

// The protocols that Find and AtPort support.
const (
	TCP Protocol = unix.IPPROTO_TCP
	UDP Protocol = unix.IPPROTO_UDP
)

// ProtocolOf returns UDP for datagrams, and otherwise TCP.
func ProtocolOf(datagrams bool) Protocol {
	if datagrams {
		return UDP
	}
	return TCP
}

func (p Protocol) String() string {
	if p == UDP {
		return "udp"
	}
	return "tcp"
}

// Socket is the kernel's information about a socket.
type Socket struct {
	Established, Listening bool
	RemotePort             uint16 // 0 if the socket is not connected
	UID, Inode             uint32 // both are 0 if no process has the socket
	// Cgroup is the id of the control group in which the socket was created. It is 0 for a closed connection that lingers, as in TIME_WAIT.
	Cgroup   uint64
	Priority uint32 // the socket's SO_PRIORITY option
}

// ErrNotFound means that there is no such socket, or that the kernel lacks the sock_diag module for the protocol.
var ErrNotFound error = unix.ENOENT

// Find returns the socket that would receive a packet from remote to local. The result may be a listening socket.
func Find(protocol Protocol, local, remote netip.AddrPort) (Socket, error) {
	return find(protocol, local, remote, 0)
}

// FindOnLoopback is Find for a packet that arrives on the loopback interface. Find would miss a listener that is bound to that interface.
func FindOnLoopback(protocol Protocol, local, remote netip.AddrPort) (Socket, error) {
	const loopbackIndex = 1
	return find(protocol, local, remote, loopbackIndex)
}

func find(protocol Protocol, local, remote netip.AddrPort, device uint32) (Socket, error) {
	if protocol == UDP { // for UDP, the kernel interprets the request's two addresses in reverse
		local, remote = remote, local
	}
	r := newDiagRequest(unix.AF_INET6, protocol, local.Port())
	if local.Addr().Unmap().Is4() {
		r.Family = unix.AF_INET
	}
	r.ID.Interface = device
	binary.BigEndian.PutUint16(r.ID.RemotePort[:], remote.Port())
	copy(r.ID.Local[:], local.Addr().Unmap().AsSlice())
	copy(r.ID.Remote[:], remote.Addr().Unmap().AsSlice())
	found, err := r.send(0)
	if err != nil {
		return Socket{}, err
	}
	if len(found) == 0 {
		return Socket{}, ErrNotFound
	}
	return found[0], nil
}

// AtPort returns all sockets that are bound to a local port. It is much slower than Find, and returns ErrNotFound only if the kernel lacks sock_diag.
func AtPort(protocol Protocol, port uint16) ([]Socket, error) {
	ip4, err := newDiagRequest(unix.AF_INET, protocol, port).send(unix.NLM_F_DUMP)
	if err != nil {
		return nil, err
	}
	ip6, err := newDiagRequest(unix.AF_INET6, protocol, port).send(unix.NLM_F_DUMP)
	if errors.Is(err, ErrNotFound) { // the kernel has no IPv6
		return ip4, nil
	}
	return append(ip4, ip6...), err
}

// These are the structures of sock_diag(7).
type (
	socketID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                uint64
	}
	diagRequest struct {
		Family     uint8
		Protocol   Protocol
		Extensions uint8
		_          uint8
		States     uint32
		ID         socketID
	}
	diagResponse struct {
		_, State, _, _ uint8
		ID             socketID
		_              [3]uint32
		UID, Inode     uint32
	}
)

// Netlink attributes of a sock_diag response. Requesting the traffic class also returns the class id, which defaults to the socket's priority.
const (
	attributeTrafficClass = 6
	attributeClassID      = 17
	attributeCgroupID     = 21
)

func newDiagRequest(family uint8, protocol Protocol, localPort uint16) diagRequest {
	const allStates, anyCookie = ^uint32(0), ^uint64(0)
	r := diagRequest{Family: family, Protocol: protocol, Extensions: 1 << (attributeTrafficClass - 1), States: allStates, ID: socketID{Cookie: anyCookie}}
	binary.BigEndian.PutUint16(r.ID.LocalPort[:], localPort)
	return r
}

func (r diagRequest) send(flags int) ([]Socket, error) {
	body, _ := binary.Append(nil, binary.NativeEndian, r) // encoding cannot fail, because the struct has a fixed size
	message := nl.NewNetlinkRequest(unix.SOCK_DIAG_BY_FAMILY, flags)
	message.AddRawData(body)
	answers, err := message.Execute(unix.NETLINK_SOCK_DIAG, unix.SOCK_DIAG_BY_FAMILY)
	if err != nil {
		return nil, fmt.Errorf("ask the kernel about %s sockets: %w", r.Protocol, err)
	}
	sockets := make([]Socket, len(answers))
	for i, data := range answers {
		if sockets[i], err = parseSocket(data); err != nil {
			return nil, fmt.Errorf("read the kernel's description of a socket: %w", err)
		}
	}
	return sockets, nil
}

func parseSocket(data []byte) (Socket, error) {
	var a diagResponse
	size, err := binary.Decode(data, binary.NativeEndian, &a)
	if err != nil {
		return Socket{}, err
	}
	s := Socket{Established: a.State == unix.BPF_TCP_ESTABLISHED, Listening: a.State == unix.BPF_TCP_LISTEN, RemotePort: binary.BigEndian.Uint16(a.ID.RemotePort[:]), UID: a.UID, Inode: a.Inode}
	attributes, err := nl.ParseRouteAttr(data[size:])
	for _, attribute := range attributes {
		switch attribute.Attr.Type {
		case attributeClassID:
			s.Priority = binary.NativeEndian.Uint32(attribute.Value)
		case attributeCgroupID:
			s.Cgroup = binary.NativeEndian.Uint64(attribute.Value)
		}
	}
	return s, err
}
