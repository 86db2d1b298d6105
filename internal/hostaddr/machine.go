package hostaddr

import (
	"encoding/binary"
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

// assigned asks the kernel for all addresses. Package net does not tell their flags.
func assigned() ([]Address, error) {
	list, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	links := map[int]net.Interface{}
	for _, link := range list {
		links[link.Index] = link
	}
	raw, err := syscall.NetlinkRIB(syscall.RTM_GETADDR, syscall.AF_UNSPEC)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(raw)
	var all []Address
	for _, m := range messages {
		var head syscall.IfAddrmsg
		if _, err := binary.Decode(m.Data, binary.NativeEndian, &head); err == nil && m.Header.Type == syscall.RTM_NEWADDR {
			all = append(all, describe(localIP(m), head.Flags, links[int(head.Index)]))
		}
	}
	return all, err
}

// localIP returns the address in a message. On a point-to-point link, IFA_ADDRESS is that of the other end.
func localIP(m syscall.NetlinkMessage) (ip netip.Addr) {
	attributes, _ := syscall.ParseNetlinkRouteAttr(&m) // the zero address is never chosen
	for _, a := range attributes {
		if a.Attr.Type == syscall.IFA_LOCAL || a.Attr.Type == syscall.IFA_ADDRESS && !ip.IsValid() {
			ip, _ = netip.AddrFromSlice(a.Value)
		}
	}
	return ip
}

func describe(ip netip.Addr, flags uint8, link net.Interface) Address {
	return Address{IP: ip, Link: link.Name,
		Tunnel:    tunnelLink.MatchString(link.Name) || link.Flags&net.FlagPointToPoint != 0 && !uplink.MatchString(link.Name),
		Internal:  guestLink.MatchString(link.Name) || link.Flags&net.FlagLoopback != 0,
		Temporary: ip.Is6() && flags&syscall.IFA_F_TEMPORARY != 0,
		Impaired:  link.Flags&net.FlagRunning == 0 || flags&(syscall.IFA_F_DEPRECATED|syscall.IFA_F_TENTATIVE) != 0}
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
