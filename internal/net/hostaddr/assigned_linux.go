package hostaddr

import (
	"encoding/binary"
	"net"
	"net/netip"
	"syscall"
)

// listAssignedAddresses gets all IP addresses from netlink, because package net does not expose their flags.
func listAssignedAddresses() ([]Address, error) {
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
			all = append(all, classifyAddress(localIP(m), head.Flags, links[int(head.Index)]))
		}
	}
	return all, err
}

// localIP returns the local IP address from a netlink message. On a point-to-point link, IFA_ADDRESS is the remote end's address.
func localIP(m syscall.NetlinkMessage) (ip netip.Addr) {
	attributes, _ := syscall.ParseNetlinkRouteAttr(&m) // on error ip stays zero, and a zero address is never chosen
	for _, a := range attributes {
		if a.Attr.Type == syscall.IFA_LOCAL || a.Attr.Type == syscall.IFA_ADDRESS && !ip.IsValid() {
			ip, _ = netip.AddrFromSlice(a.Value)
		}
	}
	return ip
}

func classifyAddress(ip netip.Addr, flags uint8, link net.Interface) Address {
	return Address{IP: ip, Link: link.Name,
		Tunnel:    vpnLinkPattern.MatchString(link.Name) || link.Flags&net.FlagPointToPoint != 0 && !uplinkPattern.MatchString(link.Name),
		Internal:  containerLinkPattern.MatchString(link.Name) || link.Flags&net.FlagLoopback != 0,
		Temporary: ip.Is6() && flags&syscall.IFA_F_TEMPORARY != 0,
		Impaired:  link.Flags&net.FlagRunning == 0 || flags&(syscall.IFA_F_DEPRECATED|syscall.IFA_F_TENTATIVE) != 0}
}
