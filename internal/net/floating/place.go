package floating

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	loopbackIndex     = 1
	ethernetAddrBytes = 6
)

// place is where an address belongs on this machine.
type place struct {
	ip        netip.Addr
	link      *net.Interface
	present   bool // a keeper has put it there
	permanent bool // somebody else has, which will do for a routed address
}

// locate returns the interface of the network that has ip. A routed address belongs on the loopback device.
func locate(ip netip.Addr, routed bool) (p place, err error) {
	family := netlink.FAMILY_V6
	if ip.Is4() {
		family = netlink.FAMILY_V4
	}
	assigned, err := netlink.AddrList(nil, family)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return p, fmt.Errorf("the node's IP addresses cannot be listed: %w", err)
	}
	for _, a := range assigned {
		if a.IP.Equal(ip.AsSlice()) {
			p.present, p.permanent = isOurs(a), p.permanent || !isOurs(a)
		}
		if !routed && a.Broadcast.Equal(ip.AsSlice()) && !isOurs(a) {
			return p, errors.New("the floating address is the broadcast address of its network")
		}
	}
	index := loopbackIndex
	switch {
	case p.permanent && !routed:
		return p, errors.New("the floating address is one of the machine's own addresses")
	case !p.permanent && os.Geteuid() != 0:
		return p, errors.New("the agent does not run as root")
	case !routed:
		if index, err = linkTo(ip, family); err != nil {
			return p, err
		}
	}
	p.ip = ip
	switch p.link, err = net.InterfaceByIndex(index); {
	case err != nil || routed:
	case len(p.link.HardwareAddr) != ethernetAddrBytes:
		err = fmt.Errorf("the floating address's network is reached through %s, which is not an Ethernet interface", p.link.Name)
	default:
		err = p.checkLink()
	}
	return p, err
}

// checkLink fails while the interface is down, or has no carrier.
func (p place) checkLink() error {
	if now, err := net.InterfaceByIndex(p.link.Index); err == nil && p.link.Index != loopbackIndex && now.Flags&net.FlagRunning == 0 {
		return fmt.Errorf("%s has no link", p.link.Name)
	}
	return nil
}

// isOurs recognises an address by the form that add gives it.
func isOurs(a netlink.Addr) bool {
	ones, bits := a.Mask.Size()
	return ones == bits && a.Flags&unix.IFA_F_DEPRECATED != 0 && a.ValidLft <= int(lifetime/time.Second)
}

// linkTo returns the index of the interface that reaches ip without a router.
func linkTo(ip netip.Addr, family int) (int, error) {
	routes, err := netlink.RouteList(nil, family)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return 0, fmt.Errorf("the node's routes cannot be listed: %w", err)
	}
	index, longest := 0, 0
	for _, r := range routes { // of equal ones, the kernel lists that with the best metric first
		if r.Dst == nil || r.Gw != nil || !r.Dst.Contains(ip.AsSlice()) {
			continue
		}
		if ones, bits := r.Dst.Mask.Size(); ones > longest && ones < bits {
			index, longest = r.LinkIndex, ones
		}
	}
	if index == 0 {
		return 0, errors.New("no interface of the node is in the floating address's network")
	}
	return index, nil
}

// entry has no network and is deprecated from the start. So the kernel never chooses it as a source, nor the node as its own address.
func (p place) entry() (netlink.Link, *netlink.Addr) {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: p.link.Index, Name: p.link.Name}},
		&netlink.Addr{IPNet: &net.IPNet{IP: p.ip.AsSlice(), Mask: net.CIDRMask(p.ip.BitLen(), p.ip.BitLen())},
			ValidLft: int(lifetime / time.Second), Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE}
}

// add puts the address there, or renews it.
func (p place) add() error {
	if err := p.checkLink(); err != nil {
		return err
	}
	if err := netlink.AddrReplace(p.entry()); err != nil {
		return fmt.Errorf("the floating address cannot be added to %s: %w", p.link.Name, err)
	}
	return nil
}

func (p place) remove() {
	_ = netlink.AddrDel(p.entry()) // else it expires
}
