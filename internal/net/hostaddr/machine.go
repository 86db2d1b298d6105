package hostaddr

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// These addresses are reserved for documentation (RFC 5737, RFC 3849), so looking up the route to them finds the default route.
const defaultRouteProbeIPv4, defaultRouteProbeIPv6 = "192.0.2.1", "2001:db8::1"

// ipv6SubnetBits is the length of the prefix that a temporary IPv6 address shares with its stable address.
const ipv6SubnetBits = 64

// List returns the IP addresses of this machine. peer is the address of another cluster node, or zero. List sends no packets.
func List(peer netip.Addr) ([]Address, error) {
	all, err := listAssignedAddresses()
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	default4, default6 := sourceAddressForRoute(all, netip.MustParseAddr(defaultRouteProbeIPv4)), sourceAddressForRoute(all, netip.MustParseAddr(defaultRouteProbeIPv6))
	toPeer := sourceAddressForRoute(all, peer)
	for i := range all {
		a := &all[i]
		a.Default, a.ToPeer = default4.Contains(a.IP) || default6.Contains(a.IP), toPeer.Contains(a.IP)
		a.LikePeer = peer.IsGlobalUnicast() && peer.Is4() == a.IP.Is4()
	}
	return all, nil
}

// sourceAddressForRoute returns the source address that the kernel uses to reach to, or its subnet if that address is temporary. Connecting a UDP socket only
// looks up the route.
func sourceAddressForRoute(all []Address, to netip.Addr) netip.Prefix {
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
	if a, _ := findAddress(all, ip); a.Temporary {
		return netip.PrefixFrom(ip, ipv6SubnetBits)
	}
	return netip.PrefixFrom(ip, ip.BitLen())
}

// Missing reports whether host is an IP address that this machine currently does not have, so that no program can listen on it.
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
