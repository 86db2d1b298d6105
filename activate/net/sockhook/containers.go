package sockhook

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
)

// The keeper (process supervisor) opens the connections of containers, so this file applies the rules to them in Go instead of in BPF.

// ExemptMark is the SO_MARK of the container gateways' listeners in other network namespaces. The packet filter ignores such sockets.
const ExemptMark = 0x69736f6e

// containerNameServer is the address to which a container's DNS queries for dockerNameServer are redirected.
var containerNameServer = netip.AddrPortFrom(routing.GatewayAddress, dockerNameServer.Port())

// Way tells a container's gateway how to open a connection.
type Way struct {
	Instances  []string // keys of the containers on this node to try before To
	To         netip.AddrPort
	Redirected bool // whether a redirect rule has changed the destination to To
	Front      bool // whether To is a listener of the node's proxy
	Priority   int  // the SO_PRIORITY for the socket, which identifies the container's system
}

// Route applies the rules to a container's connection, as the BPF hooks do for a process. caller is the full name of the container's service.
func (h *Hooks) Route(system, caller string, asked netip.AddrPort) (w Way, allowed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.stamps.stampForSystem(system)
	w = Way{To: asked, Priority: int(own)}
	isInternal, isOutgoing := slices.Contains(h.internal, caller), slices.Contains(h.copies.Outgoing, caller)
	if h.copies.Has(system) && !isInternal { // the table does not list the container yet, or no longer, so no other rule keeps it in
		return w, false
	}
	for _, at := range []netip.AddrPort{asked, netip.AddrPortFrom(asked.Addr(), 0)} {
		for _, by := range []systemStamp{own, 0} {
			k := destinationKey(at)
			k.Stamp = by
			if v, found := h.written[k]; found {
				w.Instances, w.To = h.containers[at].Instances, v.redirectDestination(system, asked)
				if v.Action == actionRedirectDNS && isInternal && !isOutgoing {
					w.To = netip.AddrPortFrom(routing.InternalResolverAddress(system), w.To.Port())
				}
				w.Redirected = w.To != asked
				w.Front = w.To.Addr().IsLoopback() && h.written[ruleKey{Kind: ruleKindTablePort, Port: v.Port}].Action == actionCheckProxyRules
				return w, v.Action != actionDeny && !slices.Contains(h.containers[at].Apart, caller) && (w.Redirected || !h.isClosedTo(caller, asked))
			}
		}
	}
	if isOutgoing && h.copies.IsOutside(asked.Addr()) {
		local, err := localsock.IsLocal(asked.Addr()) // State does not know all addresses of this machine
		return w, err == nil && !local
	}
	return w, !isInternal && !h.isClosedTo(caller, asked)
}

// anyNodeAddress returns the key of Hooks.containers for a closed port, which is closed at all addresses of the node.
func anyNodeAddress(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.IPv4Unspecified(), port)
}

// isClosedTo reports whether a real address leads to a port of this node that does not admit the calling container. The caller must hold h.mu.
func (h *Hooks) isClosedTo(caller string, to netip.AddrPort) bool {
	if !slices.Contains(h.containers[anyNodeAddress(to.Port())].Apart, caller) {
		return false
	}
	local, err := localsock.IsLocal(to.Addr())
	return local || err != nil
}

// redirectDestination returns the destination to which the rule redirects asked. It mirrors the BPF code of rewriteDestination.
func (v ruleValue) redirectDestination(system string, asked netip.AddrPort) netip.AddrPort {
	switch v.Action {
	case actionRedirect, actionRefuseTCP: // for actionRefuseTCP, the proxy refuses the connection itself
	case actionRedirectDNS:
		v.Addr = routing.ResolverAddress(system).As4()
	case actionRedirectPortInAddr:
		binary.BigEndian.PutUint16(v.Addr[2:], asked.Port())
	default:
		return asked
	}
	return netip.AddrPortFrom(netip.AddrFrom4(v.Addr), binary.BigEndian.Uint16(v.Port[:]))
}

// containerRedirects returns the redirects and access rules that apply only to containers, and that the kernel's rules cannot express.
func (t Table) containerRedirects() map[netip.AddrPort]routing.Redirect {
	all := map[netip.AddrPort]routing.Redirect{}
	for _, c := range t.Closed {
		if len(c.Apart) > 0 {
			all[anyNodeAddress(uint16(c.Port))] = routing.Redirect{Apart: c.Apart}
		}
	}
	for _, r := range t.Redirects {
		if len(r.Instances)+len(r.Apart) > 0 {
			all[r.From] = r
		}
	}
	return all
}

// GiveNameServer redirects 127.0.0.11:53 to the gateway, for a container's control group. A real socket at that address would keep the container from
// binding port 53 itself.
func GiveNameServer(group string) error {
	out, back := [2]netip.AddrPort{dockerNameServer, containerNameServer}, [2]netip.AddrPort{containerNameServer, dockerNameServer}
	return new(bpfState).attachHooks([]string{group},
		ip4.addressSwapHook(ebpf.AttachCGroupInet4Connect, out), ip6.addressSwapHook(ebpf.AttachCGroupInet6Connect, out), ip4.addressSwapHook(ebpf.AttachCGroupUDP4Sendmsg, out),
		ip4.addressSwapHook(ebpf.AttachCGroupUDP4Recvmsg, back), ip6.addressSwapHook(ebpf.AttachCGroupUDP6Recvmsg, back),
		ip4.addressSwapHook(ebpf.AttachCgroupInet4GetPeername, back), ip6.addressSwapHook(ebpf.AttachCgroupInet6GetPeername, back))
}

// addressSwapHook returns a hook that replaces the first IPv4 address with the second. Both must have the same port.
func (f ipFamily) addressSwapHook(at ebpf.AttachType, addresses [2]netip.AddrPort) bpfHook {
	word := func(a netip.AddrPort) int32 { return int32(binary.NativeEndian.Uint32(a.Addr().AsSlice())) }
	port := portBytes(addresses[0].Port())
	return bpfHook{ebpf.CGroupSockAddr, at, func(p *bpfBuilder) {
		f.readAddress(p, stackPeerOffset)
		p.jumpIf(stackReg, stackPeerOffset+keyPortOffset, asm.Half, asm.JNE, int32(binary.NativeEndian.Uint16(port[:])), labelPass)
		p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, labelPass)
		p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset, asm.Word, asm.JNE, word(addresses[0]), labelPass)
		p.storeConst(stackReg, stackPeerOffset+keyIP4Offset, word(addresses[1]), asm.Word)
		f.writeAddress(p, stackReg, stackPeerOffset)
	}}
}
