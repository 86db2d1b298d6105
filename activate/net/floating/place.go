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

// floatingIPInterface says on which network interface a floating address belongs, and whether it is already there.
type floatingIPInterface struct {
	ip        netip.Addr
	link      *net.Interface
	present   bool // the address is already on the interface, where Isonomia added it as a floating IP
	permanent bool // the address was configured outside Isonomia, which is acceptable only if the hosting provider routes it
}

// findInterfaceForIP finds the interface whose network contains ip. An address that the hosting provider routes belongs on the loopback device.
func findInterfaceForIP(ip netip.Addr, routed bool) (p floatingIPInterface, err error) {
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
			p.present, p.permanent = wasAddedAsFloatingIP(a), p.permanent || !wasAddedAsFloatingIP(a)
		}
		if !routed && a.Broadcast.Equal(ip.AsSlice()) && !wasAddedAsFloatingIP(a) {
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
		if index, err = onLinkInterfaceIndex(ip, family); err != nil {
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

// checkLink returns an error if the interface is down or has no carrier.
func (p floatingIPInterface) checkLink() error {
	if now, err := net.InterfaceByIndex(p.link.Index); err == nil && p.link.Index != loopbackIndex && now.Flags&net.FlagRunning == 0 {
		return fmt.Errorf("%s has no link", p.link.Name)
	}
	return nil
}

// wasAddedAsFloatingIP recognises an address by the mask, flags and lifetime that floatingIPInterface.netlinkAddr gives it.
func wasAddedAsFloatingIP(a netlink.Addr) bool {
	ones, bits := a.Mask.Size()
	return ones == bits && a.Flags&unix.IFA_F_DEPRECATED != 0 && a.ValidLft <= int(addressLifetime/time.Second)
}

func onLinkInterfaceIndex(ip netip.Addr, family int) (int, error) {
	routes, err := netlink.RouteList(nil, family)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return 0, fmt.Errorf("the node's routes cannot be listed: %w", err)
	}
	index, longest := 0, 0
	for _, r := range routes { // among routes with equal prefixes, the kernel lists the best metric first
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

// netlinkAddr describes the address as a single host, deprecated from the start. So the kernel never uses it as a source address, and the node never
// chooses it as its own.
func (p floatingIPInterface) netlinkAddr() (netlink.Link, *netlink.Addr) {
	return &netlink.Device{Index: p.link.Index, Name: p.link.Name},
		&netlink.Addr{IPNet: &net.IPNet{IP: p.ip.AsSlice(), Mask: net.CIDRMask(p.ip.BitLen(), p.ip.BitLen())},
			ValidLft: int(addressLifetime / time.Second), Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE}
}

// addOrRenewIP assigns the address to the interface, or renews its lifetime.
func (p floatingIPInterface) addOrRenewIP() error {
	if err := p.checkLink(); err != nil {
		return err
	}
	if err := netlink.AddrReplace(p.netlinkAddr()); err != nil {
		return fmt.Errorf("the floating address cannot be added to %s: %w", p.link.Name, err)
	}
	return nil
}

func (p floatingIPInterface) removeIP() {
	_ = netlink.AddrDel(p.netlinkAddr()) // if this fails, the address expires by itself
}
