package sockhook

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// No device has a virtual address. This file lets containers bind and ping one all the same.

// LetBind lets the programs in a container's control group bind the virtual address of their service. They get the container's
// own address instead, at which all connections to that service arrive.
func LetBind(group string, virtual netip.Addr) error {
	return new(kernel).attach([]string{group}, ip4.bindInstead(ebpf.AttachCGroupInet4Bind, virtual), ip6.bindInstead(ebpf.AttachCGroupInet6Bind, virtual))
}

// bindInstead returns a hook that replaces a virtual address with routing.ContainerAddress, and keeps the port.
func (f family) bindInstead(at ebpf.AttachType, virtual netip.Addr) hook {
	word := func(a netip.Addr) int32 { return int32(binary.NativeEndian.Uint32(a.AsSlice())) }
	return hook{ebpf.CGroupSockAddr, at, func(p *program) {
		f.read(p, atPeer)
		p.jump(frame, atPeer+keyIP4-4, asm.Word, asm.JNE, mappedPrefix, pass)
		p.jump(frame, atPeer+keyIP4, asm.Word, asm.JNE, word(virtual), pass)
		p.set(frame, atPeer+keyIP4, word(routing.ContainerAddress), asm.Word)
		f.write(p, frame, atPeer)
	}}
}

// Presence returns where the service with a virtual address runs. It is zero if the calling container may not reach that service.
func (h *Hooks) Presence(system, caller string, virtual netip.Addr) routing.Presence {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.presences[virtual]; p.Systems.Admit(system) && !slices.Contains(p.Apart, caller) {
		return p
	}
	return routing.Presence{}
}

func (t Table) presencesByAddress() map[netip.Addr]routing.Presence {
	all := make(map[netip.Addr]routing.Presence, len(t.Presences))
	for _, p := range t.Presences {
		all[p.Address] = p
	}
	return all
}
