package sockhook

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// The virtual addresses of services exist on no network interface. This file lets containers bind and ping such an address anyway.

// LetBind lets the programs in a container's control group bind their service's virtual address. The kernel binds the container's own address
// instead, at which all connections to that service arrive.
func LetBind(group string, virtual, own netip.Addr) error {
	return new(bpfState).attachHooks([]string{group}, ip4.bindRewriteHook(ebpf.AttachCGroupInet4Bind, virtual, own), ip6.bindRewriteHook(ebpf.AttachCGroupInet6Bind, virtual, own))
}

// bindRewriteHook returns a hook that replaces the virtual address with the container's own in bind(2), and keeps the port.
func (f ipFamily) bindRewriteHook(at ebpf.AttachType, virtual, own netip.Addr) bpfHook {
	word := func(a netip.Addr) int32 { return int32(binary.NativeEndian.Uint32(a.AsSlice())) }
	return bpfHook{ebpf.CGroupSockAddr, at, func(p *bpfBuilder) {
		f.readAddress(p, stackPeerOffset)
		p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, labelPass)
		p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset, asm.Word, asm.JNE, word(virtual), labelPass)
		p.storeConst(stackReg, stackPeerOffset+keyIP4Offset, word(own), asm.Word)
		f.writeAddress(p, stackReg, stackPeerOffset)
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

func (t Table) serviceLocationsByIP() map[netip.Addr]routing.Presence {
	all := make(map[netip.Addr]routing.Presence, len(t.Presences))
	for _, p := range t.Presences {
		all[p.Address] = p
	}
	return all
}
