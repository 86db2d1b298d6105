package address

import (
	"crypto/sha256"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

type clientConnInfo struct {
	from netip.Addr
	at   state.Endpoint
	conn stream // nil for datagrams
}

// clientConnInfoOf describes the client of a connection. A client on a Unix socket counts as local.
func clientConnInfoOf(c stream) clientConnInfo {
	from, _ := c.RemoteAddr().(*net.TCPAddr)
	at, _ := c.LocalAddr().(*net.TCPAddr)
	return clientConnInfo{from.AddrPort().Addr().Unmap(), state.Endpoint{Address: at.AddrPort().Addr().Unmap()}, c}
}

// isLocal reports whether the client is on this machine. Services and the ingress count as local, because they come through the proxy.
func (v clientConnInfo) isLocal() bool {
	return v.from == v.at.Address || v.from.IsLoopback() || v.at.Address.IsLoopback() || v.conn != nil && v.cameOverLoopback()
}

// cameOverLoopback recognises a connection from the proxy, although the BPF hooks show the client node's address as its peer. The route to the real
// peer has the loopback MTU, which no network has.
func (v clientConnInfo) cameOverLoopback() bool {
	const loopbackMTU = 1<<16 - 1
	level, option, mtu := unix.IPPROTO_IPV6, unix.IPV6_MTU, 0
	if v.at.Address.Is4() {
		level, option = unix.IPPROTO_IP, unix.IP_MTU
	}
	if raw, err := v.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) }) // on error, as for a closed connection, the client counts as remote
	}
	return mtu >= loopbackMTU
}

// clientIPForContainer returns the client address that a container sees. Containers have only IPv4, and programs trust private addresses, so each IPv6
// /64 is hashed into the reserved range 248.0.0.0/6, next to the virtual addresses.
func (v clientConnInfo) clientIPForContainer() netip.Addr {
	if caller, ok := routing.CallerAt(v.from); ok {
		return caller.Container
	}
	if v.from.Is4() || v.isLocal() {
		return v.from
	}
	whole := v.from.As16()
	sum := sha256.Sum256(whole[:8])
	return netip.AddrFrom4([4]byte{248 | sum[0]&3, sum[1], sum[2], sum[3]})
}

// publishedAddresses returns the IP addresses at which the port is published, according to the first instance that serves the protocol.
func (s Spec) publishedAddresses(udp bool) state.Publication {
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

// admitsClient reports whether a client may use the port. The machine's own IP addresses are admitted, because it connects to its secondary addresses
// from the primary one. The caller must hold a.mu.
func (a *address) admitsClient(v clientConnInfo) bool {
	p := a.spec.publishedAddresses(v.at.UDP)
	return p == "" || p.Has(v.at) || v.isLocal() || slices.Contains(a.machine, v.from)
}

// updateUDPListeners opens the UDP port at those other IP addresses of the machine where it is published, and closes it elsewhere. While there is no
// instance, the sockets stay. The caller must hold a.mu.
func (a *address) updateUDPListeners() {
	if len(a.spec.Targets) == 0 || a.closed || a.door.at.Addr().IsLoopback() {
		return
	}
	if a.spec.publishedAddresses(false) != "" || a.spec.publishedAddresses(true) != "" {
		a.machine = localAddresses()
	}
	if !slices.ContainsFunc(a.spec.Targets, func(t Target) bool { return t.takes(state.UDP) }) {
		return
	}
	p := a.spec.publishedAddresses(true)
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
