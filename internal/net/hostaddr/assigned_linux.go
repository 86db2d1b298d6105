package hostaddr

import (
	"encoding/binary"
	"net"
	"net/netip"
	"syscall"
)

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
