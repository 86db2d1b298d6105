package sockhook

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The functions of this file tell the sockets of services from those of the machine's own programs.

// bandBits are the bits of a priority by which network devices choose a queue.
const bandBits = 0xf

// LastingPriority is the Priority for a socket whose packets leave the machine. Devices treat it like 0, and Sender still knows the system.
func (w Way) LastingPriority() int { return w.Priority &^ bandBits }

// Sender says who has the socket on this machine from which a connection comes.
func (h *Hooks) Sender(c routing.Connection) routing.Sender {
	protocol := localsock.ProtocolOf(c.Datagrams)
	if !c.Datagrams {
		if s, err := localsock.Find(protocol, c.From, c.To); err == nil && !s.Listening {
			return h.ownerOf(s)
		}
	}
	// A UDP socket need not be connected, and a NAT may have changed the addresses.
	candidates, err := localsock.AtPort(protocol, c.From.Port())
	if errors.Is(err, localsock.ErrNotFound) { // without sock_diag, the machine's own programs would all be locked out
		return routing.SenderMachine
	}
	if err != nil {
		return routing.SenderUnknown
	}
	sender := routing.SenderAbsent
	for _, s := range candidates {
		fits := slices.Contains([]uint16{0, c.To.Port(), state.HTTPPort, state.HTTPSPort}, s.RemotePort)
		if !fits || s.Listening || s.Cgroup == 0 {
			continue
		}
		switch owner := h.ownerOf(s); {
		case sender == routing.SenderAbsent, sender == routing.SenderMachine:
			sender = owner
		case owner != sender && owner != routing.SenderMachine:
			return routing.SenderUnknown
		}
	}
	return sender
}

// ownerOf knows a process by its control group, and a container by the stamp that its gateway has given to the socket.
func (h *Hooks) ownerOf(s localsock.Socket) routing.Sender {
	h.mu.Lock()
	defer h.mu.Unlock()
	own, isStart := h.starts[s.Cgroup]
	switch {
	case s.Cgroup == 0:
		return routing.SenderUnknown
	case isStart:
		return h.stamps.sender(own[startKey(s.Cgroup)].Stamp)
	case s.Priority >= stampBit:
		return h.stamps.sender(stamp(s.Priority))
	}
	return routing.SenderMachine
}

func startKey(group uint64) key {
	k := key{Kind: kindStart}
	binary.NativeEndian.PutUint64(k.Addr[:], group)
	return k
}

// sender returns the system that has a stamp, apart from its bandBits.
func (s stamps) sender(wanted stamp) routing.Sender {
	var systems []string
	for system, given := range s {
		if given&^bandBits == wanted&^bandBits {
			systems = append(systems, system)
		}
	}
	if len(systems) != 1 {
		return routing.SenderUnknown
	}
	return routing.Sender(systems[0])
}

// NodePort says what becomes of a container's connection to a real address.
type NodePort int

// The kinds of NodePort.
const (
	PortOpen   NodePort = iota // the node does not close its ports, the address is another machine's, or a service listens there
	PortClosed                 // one of the machine's own programs listens there
	PortUnused                 // nobody is known to listen there, so whoever answered would be a program of the machine
)

// NodePort applies Table.CloseNodePorts. host is the node's. It asks the kernel who would get the connection, because a service
// and a program of the machine can have the same port at different addresses, or for different protocols.
func (h *Hooks) NodePort(protocol localsock.Protocol, to netip.AddrPort, host string) NodePort {
	h.mu.Lock()
	closes, rule := h.closeNodePorts, h.written[key{Kind: kindPort, Port: portBytes(to.Port())}].Action
	h.mu.Unlock()
	isDeclared := protocol == localsock.TCP && to.Addr().String() == host && (rule == allow || rule == deny) // also by a systemd unit
	if !closes || isDeclared {
		return PortOpen
	}
	if local, err := localsock.IsLocal(to.Addr()); err == nil && !local {
		return PortOpen
	}
	listener, err := localsock.Find(protocol, to, netip.AddrPortFrom(to.Addr(), 0))
	switch {
	case err != nil:
		return PortUnused
	case h.isOwnGroup(listener.Cgroup):
		return PortOpen
	}
	return PortClosed
}

// isOwnGroup reports whether a control group is that of a start, or of the keeper, which holds the addresses and the proxy's sockets.
func (h *Hooks) isOwnGroup(group uint64) bool {
	h.mu.Lock()
	_, isStart := h.starts[group]
	h.mu.Unlock()
	return isStart || slices.ContainsFunc(h.groups, func(root string) bool {
		var dir unix.Stat_t
		return unix.Stat(filepath.Join(root, proxyGroup), &dir) == nil && uint32(dir.Ino) == uint32(group) // the upper half may be a generation
	})
}
