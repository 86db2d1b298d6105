package address

import (
	"crypto/sha256"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// visit is a client at one of the machine's addresses.
type visit struct {
	from netip.Addr
	at   state.Endpoint
	conn stream // nil for datagrams
}

// visitOf returns a local visit for a Unix socket.
func visitOf(c stream) visit {
	from, _ := c.RemoteAddr().(*net.TCPAddr)
	at, _ := c.LocalAddr().(*net.TCPAddr)
	return visit{from.AddrPort().Addr().Unmap(), state.Endpoint{Address: at.AddrPort().Addr().Unmap()}, c}
}

// isLocal reports whether the client is on this machine. Services and the ingress are, through the proxy.
func (v visit) isLocal() bool {
	return v.from == v.at.Address || v.from.IsLoopback() || v.at.Address.IsLoopback() || v.conn != nil && v.overLoopback()
}

// overLoopback recognises the proxy, in whose place the hooks show the node of its client. The route to the real peer has the
// MTU of the loopback device, which no network has.
func (v visit) overLoopback() bool {
	const loopbackMTU = 1<<16 - 1
	level, option, mtu := unix.IPPROTO_IPV6, unix.IPV6_MTU, 0
	if v.at.Address.Is4() {
		level, option = unix.IPPROTO_IP, unix.IP_MTU
	}
	if raw, err := v.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) }) // a closed connection is a stranger's
	}
	return mtu >= loopbackMTU
}

// source returns the address that a container sees. It has only IPv4, and programs trust private addresses. So each IPv6
// network (/64) gets one in 248.0.0.0/6, which is reserved, and lies beside the virtual addresses.
func (v visit) source() netip.Addr {
	if v.from.Is4() || v.isLocal() {
		return v.from
	}
	whole := v.from.As16()
	sum := sha256.Sum256(whole[:8])
	return netip.AddrFrom4([4]byte{248 | sum[0]&3, sum[1], sum[2], sum[3]})
}

// publication returns that of the first target for TCP, or for UDP.
func (s Spec) publication(udp bool) state.Publication {
	protocol := state.TCP
	if udp {
		protocol = state.UDP
	}
	for _, t := range s.Targets {
		if t.takes(protocol) {
			return t.Publish
		}
	}
	return ""
}

// admits is called with mu held. The machine calls its secondary addresses from the primary one.
func (a *address) admits(v visit) bool {
	p := a.spec.publication(v.at.UDP)
	return p == "" || p.Has(v.at) || v.isLocal() || slices.Contains(a.machine, v.from)
}

// arrangeDatagrams opens the UDP port at the machine's other addresses where it is published, and closes it elsewhere.
// Between two instances the sockets stay. Called with mu held.
func (a *address) arrangeDatagrams() {
	if len(a.spec.Targets) == 0 || a.closed || a.door.at.Addr().IsLoopback() {
		return
	}
	if a.spec.publication(false) != "" || a.spec.publication(true) != "" {
		a.machine = localAddresses()
	}
	if !slices.ContainsFunc(a.spec.Targets, func(t Target) bool { return t.takes(state.UDP) }) {
		return
	}
	p := a.spec.publication(true)
	for host, d := range a.udp {
		if host != a.door.at.Addr() && !p.Has(state.Endpoint{Address: host, UDP: true}) {
			d.close()
			delete(a.udp, host)
		}
	}
	if p == "" {
		return
	}
	for _, host := range a.machine {
		if a.udp[host] == nil && p.Has(state.Endpoint{Address: host, UDP: true}) {
			a.openDatagrams(host)
		}
	}
}
