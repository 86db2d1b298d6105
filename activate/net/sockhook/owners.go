package sockhook

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The functions in this file distinguish the sockets of services from those of the machine's own programs.

// queuePriorityBits are the bits of a socket priority by which network devices choose a queue.
const queuePriorityBits = 0xf

// LastingPriority returns the Priority for packets that leave the machine. Network devices treat it like 0, but it still identifies the system.
func (w Way) LastingPriority() int { return w.Priority &^ queuePriorityBits }

// Sender finds the local socket from which a connection comes, and says which system owns it.
func (h *Hooks) Sender(c routing.Connection) routing.Sender {
	protocol := localsock.ProtocolOf(c.Datagrams)
	if !c.Datagrams {
		if s, err := localsock.Find(protocol, c.From, c.To); err == nil && !s.Listening {
			return h.socketOwner(s)
		}
	}
	// Search by port alone, because a UDP socket need not be connected, and a NAT may have changed the addresses.
	candidates, err := localsock.AtPort(protocol, c.From.Port())
	if errors.Is(err, localsock.ErrNotFound) { // the kernel lacks sock_diag; SenderUnknown would lock out all of the machine's own programs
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
		switch owner := h.socketOwner(s); {
		case sender == routing.SenderAbsent, sender == routing.SenderMachine:
			sender = owner
		case owner != sender && owner != routing.SenderMachine:
			return routing.SenderUnknown
		}
	}
	return sender
}

// socketOwner identifies a process's socket by its control group, and a container's socket by the priority that its gateway has set.
func (h *Hooks) socketOwner(s localsock.Socket) routing.Sender {
	h.mu.Lock()
	defer h.mu.Unlock()
	own, isStart := h.starts[s.Cgroup]
	switch {
	case s.Cgroup == 0:
		return routing.SenderUnknown
	case isStart:
		return h.stamps.systemForStamp(own[cgroupKey(s.Cgroup)].Stamp)
	case s.Priority >= systemStampBit:
		return h.stamps.systemForStamp(systemStamp(s.Priority))
	}
	return routing.SenderMachine
}

func cgroupKey(group uint64) ruleKey {
	k := ruleKey{Kind: ruleKindCgroup}
	binary.NativeEndian.PutUint64(k.Addr[:], group)
	return k
}

// systemForStamp returns the system that has the given stamp, ignoring queuePriorityBits. It returns SenderUnknown unless exactly one matches.
func (s systemStampTable) systemForStamp(wanted systemStamp) routing.Sender {
	var systems []string
	for system, given := range s {
		if given&^queuePriorityBits == wanted&^queuePriorityBits {
			systems = append(systems, system)
		}
	}
	if len(systems) != 1 {
		return routing.SenderUnknown
	}
	return routing.Sender(systems[0])
}

// NodePort says whether a container may connect to a real (not virtual) address and port.
type NodePort int

// The values of NodePort.
const (
	PortOpen   NodePort = iota // allowed: the node does not close its ports, the address is another machine's, or a service listens there
	PortClosed                 // refused: one of the machine's own programs listens there
	PortUnused                 // refused: no listener is known, so whatever answered would be one of the machine's programs
)

// NodePort enforces Table.CloseNodePorts for a container's connection; host is the node's address. It asks the kernel who would receive the
// connection, because a service and another program can use the same port at different addresses or protocols.
func (h *Hooks) NodePort(protocol localsock.Protocol, to netip.AddrPort, host string) NodePort {
	h.mu.Lock()
	closes, rule := h.closeNodePorts, h.written[ruleKey{Kind: ruleKindTablePort, Port: portBytes(to.Port())}].Action
	h.mu.Unlock()
	isDeclared := protocol == localsock.TCP && to.Addr().String() == host && (rule == actionAllow || rule == actionDeny) // the ports that services have declared include those of systemd units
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
	case h.isServiceOrKeeperCgroup(listener.Cgroup):
		return PortOpen
	}
	return PortClosed
}

// isServiceOrKeeperCgroup reports whether a control group belongs to a service, or to the keeper (process supervisor), which holds the sockets of the
// service addresses and of the proxy.
func (h *Hooks) isServiceOrKeeperCgroup(group uint64) bool {
	h.mu.Lock()
	_, isStart := h.starts[group]
	h.mu.Unlock()
	return isStart || slices.ContainsFunc(h.groups, func(root string) bool {
		var dir unix.Stat_t
		return unix.Stat(filepath.Join(root, proxyCgroupName), &dir) == nil && uint32(dir.Ino) == uint32(group) // compare only 32 bits, because the upper half of a cgroup id may be an inode generation number
	})
}
