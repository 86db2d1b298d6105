package sockhook

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The keeper makes the connections of containers, so it applies the rules to them itself.

// ExemptMark is the mark of the keeper's listeners in other network namespaces, which the filter leaves alone.
const ExemptMark = 0x69736f6e

// containerNameServer is where a container's questions for nameServer arrive.
var containerNameServer = netip.AddrPortFrom(routing.GatewayAddress, nameServer.Port())

// Way says how to make a connection for a container.
type Way struct {
	Instances  []string // containers on this node to try first
	To         netip.AddrPort
	Redirected bool // a rule has chosen To
	Front      bool // To is the proxy's
	Priority   int  // for the socket: the system's stamp
}

// Route does for a container what the hooks do for a process. caller is its full name.
func (h *Hooks) Route(system, caller string, asked netip.AddrPort) (w Way, allowed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.stamps.of(system)
	w = Way{To: asked, Priority: int(own)}
	for _, at := range []netip.AddrPort{asked, netip.AddrPortFrom(asked.Addr(), 0)} {
		for _, by := range []stamp{own, 0} {
			k := destination(at)
			k.Stamp = by
			if v, found := h.written[k]; found {
				w.Instances, w.To = h.containers[at].Instances, v.apply(system, asked)
				w.Redirected = w.To != asked
				w.Front = w.To.Addr().IsLoopback() && h.written[key{Kind: kindPort, Port: v.Port}].Action == byFront
				return w, v.Action != deny && !slices.Contains(h.containers[at].Apart, caller)
			}
		}
	}
	return w, !slices.Contains(h.internal, caller) && !slices.Contains(h.containers[asked].Apart, caller)
}

// apply is what rewrite does in the kernel.
func (v value) apply(system string, asked netip.AddrPort) netip.AddrPort {
	switch v.Action {
	case redirect, refuseTCP: // the proxy refuses, too
	case resolve:
		v.Addr = routing.ResolverAddress(system).As4()
	case toSlot:
		binary.BigEndian.PutUint16(v.Addr[2:], asked.Port())
	default:
		return asked
	}
	return netip.AddrPortFrom(netip.AddrFrom4(v.Addr), binary.BigEndian.Uint16(v.Port[:]))
}

// forContainers returns the redirects and closed ports that say more than their rules.
func (t Table) forContainers() map[netip.AddrPort]routing.Redirect {
	all := map[netip.AddrPort]routing.Redirect{}
	for _, c := range t.Closed {
		if len(c.Apart) == 0 {
			continue
		}
		hosts := t.Hosts[t.Node] // for a host that is a name
		if host, err := netip.ParseAddr(c.Host); err == nil {
			hosts = []netip.Addr{host}
		}
		for _, host := range hosts {
			all[netip.AddrPortFrom(host, uint16(c.Port))] = routing.Redirect{Apart: c.Apart}
		}
	}
	for _, r := range t.Redirects {
		if len(r.Instances)+len(r.Apart) > 0 {
			all[r.From] = r
		}
	}
	return all
}

// GiveNameServer leads 127.0.0.11:53 to the gateway for a container's control group. A socket there would keep the container from
// binding port 53 itself.
func GiveNameServer(group string) error {
	out, back := [2]netip.AddrPort{nameServer, containerNameServer}, [2]netip.AddrPort{containerNameServer, nameServer}
	return new(kernel).attach([]string{group},
		ip4.swap(ebpf.AttachCGroupInet4Connect, out), ip6.swap(ebpf.AttachCGroupInet6Connect, out), ip4.swap(ebpf.AttachCGroupUDP4Sendmsg, out),
		ip4.swap(ebpf.AttachCGroupUDP4Recvmsg, back), ip6.swap(ebpf.AttachCGroupUDP6Recvmsg, back),
		ip4.swap(ebpf.AttachCgroupInet4GetPeername, back), ip6.swap(ebpf.AttachCgroupInet6GetPeername, back))
}

// swap returns a hook that replaces the first IPv4 address with the second, which has the same port.
func (f family) swap(at ebpf.AttachType, addresses [2]netip.AddrPort) hook {
	word := func(a netip.AddrPort) int32 { return int32(binary.NativeEndian.Uint32(a.Addr().AsSlice())) }
	port := portBytes(addresses[0].Port())
	return hook{ebpf.CGroupSockAddr, at, func(p *program) {
		f.read(p, atPeer)
		p.jump(frame, atPeer+keyPort, asm.Half, asm.JNE, int32(binary.NativeEndian.Uint16(port[:])), pass)
		p.jump(frame, atPeer+keyIP4-4, asm.Word, asm.JNE, mappedPrefix, pass)
		p.jump(frame, atPeer+keyIP4, asm.Word, asm.JNE, word(addresses[0]), pass)
		p.set(frame, atPeer+keyIP4, word(addresses[1]), asm.Word)
		f.write(p, frame, atPeer)
	}}
}
