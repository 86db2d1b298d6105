package hostaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// Addresses for documentation (RFC 5737, RFC 3849): only a default route leads there.
const elsewhere4, elsewhere6 = "192.0.2.1", "2001:db8::1"

// subnetBits is the length of the prefix that a temporary IPv6 address shares with its stable one.
const subnetBits = 64

// List returns the addresses of this machine. peer is an address of the cluster, or zero. List sends no packet.
func List(peer netip.Addr) ([]Address, error) {
	all, err := assigned()
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	default4, default6 := source(all, netip.MustParseAddr(elsewhere4)), source(all, netip.MustParseAddr(elsewhere6))
	toPeer := source(all, peer)
	for i := range all {
		a := &all[i]
		a.Default, a.ToPeer = default4.Contains(a.IP) || default6.Contains(a.IP), toPeer.Contains(a.IP)
		a.LikePeer = peer.IsGlobalUnicast() && peer.Is4() == a.IP.Is4()
	}
	return all, nil
}

// source returns the address that the route to a destination uses; for a temporary address, its subnet. Connecting a
// UDP socket only looks up the route.
func source(all []Address, to netip.Addr) netip.Prefix {
	if !to.IsValid() {
		return netip.Prefix{}
	}
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return netip.Prefix{}
	}
	defer c.Close()
	ip := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	if a, _ := find(all, ip); a.Temporary {
		return netip.PrefixFrom(ip, subnetBits)
	}
	return netip.PrefixFrom(ip, ip.BitLen())
}

// Missing reports whether host is an IP address on which no program here can listen at the moment.
func Missing(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 0)))
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}
