package sandbox

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

var loopback = &netlink.Device{Name: "lo", Index: 1}

// setUpNetwork brings up the loopback interface, and makes the given addresses and host names lead to it.
func setUpNetwork(hosts []string) error {
	if err := netlink.LinkSetUp(loopback); err != nil {
		return err
	}
	var names []byte
	named := netip.AddrFrom4([4]byte{127, 255, 0, 0})
	for _, host := range hosts {
		ip, notIP := netip.ParseAddr(host)
		var err error
		switch {
		case host == "" || hostaddr.IsLoopback(host) || ip.IsUnspecified():
		case notIP != nil:
			named = named.Next()
			names = fmt.Appendf(names, "%s %s\n", named, host)
		default:
			err = addLoopbackAddress(ip)
		}
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the address %s: %w", host, err)
		}
	}
	return prependToEtcHosts(names)
}

func addLoopbackAddress(ip netip.Addr) error {
	if err := netlink.AddrAdd(loopback, &netlink.Addr{IPNet: netlink.NewIPNet(ip.AsSlice())}); err != nil || ip.Is4() {
		return err
	}
	return os.WriteFile("/proc/sys/net/ipv6/ip_nonlocal_bind", []byte("1"), 0) // a new IPv6 address is briefly tentative, and could not be bound
}

func prependToEtcHosts(lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	known, _ := os.ReadFile("/etc/hosts") // if the file is missing, the mount below fails
	if err := os.WriteFile(Own+"/hosts", append(lines, known...), 0o644); err != nil {
		return err
	}
	return mount(Own+"/hosts", "/etc/hosts", "", unix.MS_BIND, "")
}
