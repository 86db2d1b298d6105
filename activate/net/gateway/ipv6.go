package gateway

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
)

// IPv6 leads only out of a container, so all containers have the same IPv6 address. It is a unique local address, so programs prefer IPv4 for a host
// that has both.

var (
	gatewayIPv6   = netip.MustParsePrefix("fd15:0:0:15::1/64")
	containerIPv6 = netip.MustParsePrefix("fd15:0:0:15::2/64")
	// metadataIPv6 are the metadata services of Amazon's and Google's clouds, which are link-local only in IPv4.
	metadataIPv6 = []netip.Prefix{netip.MustParsePrefix("fd00:ec2::/64"), netip.MustParsePrefix("fd20:ce::/64")}
)

func isBlockedIPv6(to netip.Addr) bool {
	return to.Is4In6() || gatewayIPv6.Contains(to) || slices.ContainsFunc(metadataIPv6, func(p netip.Prefix) bool { return p.Contains(to) })
}

// configureIPv6 adds IPv6 to the interfaces of the container and its gateway, and reports whether that has worked.
func (g *Gateway) configureIPv6() bool {
	const loopbackIndex = 1
	all := &net.IPNet{IP: net.IPv6zero, Mask: net.CIDRMask(0, 8*net.IPv6len)}
	err := inNamespace(g.outer, func() error {
		_ = os.WriteFile("/proc/sys/net/ipv6/icmp/echo_ignore_all", []byte("1"), 0) // otherwise the kernel would answer pings for hosts that are down
		return addIPv6(gatewayInterface, gatewayIPv6, netlink.Route{Dst: all, Type: unix.RTN_LOCAL, LinkIndex: loopbackIndex})
	})
	if err == nil {
		err = inNamespace(g.inner, func() error {
			return addIPv6(containerInterface, containerIPv6, netlink.Route{Dst: all, Gw: gatewayIPv6.Addr().AsSlice()})
		})
	}
	if err != nil {
		g.set.logLater(g.Start, fmt.Sprintf("the container has no IPv6: %v", err))
	}
	return err == nil
}

func addIPv6(name string, address netip.Prefix, route netlink.Route) error {
	for _, setting := range [][2]string{{name, "accept_dad"}, {name, "disable_ipv6"}, {"lo", "disable_ipv6"}} {
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+setting[0]+"/"+setting[1], []byte("0"), 0); err != nil {
			return err
		}
	}
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	network := &net.IPNet{IP: address.Addr().AsSlice(), Mask: net.CIDRMask(address.Bits(), 8*net.IPv6len)}
	if err := netlink.AddrAdd(link, &netlink.Addr{IPNet: network, Flags: unix.IFA_F_NODAD}); err != nil {
		return err
	}
	return netlink.RouteAdd(&route)
}

// listenForIPv6SYNs opens raw6. Like the socket for pings it has no state, so an upgraded keeper opens a new one.
func (g *Gateway) listenForIPv6SYNs() error {
	how := net.ListenConfig{Control: setSocketOptions(socketOption{unix.SOL_SOCKET, unix.SO_MARK, sockhook.ExemptMark},
		socketOption{unix.IPPROTO_IPV6, unix.IPV6_HDRINCL, 1}, socketOption{unix.IPPROTO_IPV6, unix.IPV6_RECVORIGDSTADDR, 1})}
	return inNamespace(g.outer, func() error {
		c, err := how.ListenPacket(g.ctx, fmt.Sprint("ip6:", unix.IPPROTO_TCP), "::")
		if err != nil {
			return err
		}
		g.raw6 = c.(*net.IPConn)
		context.AfterFunc(g.ctx, func() { c.Close() })
		return filterSYNs(g.raw6, 0, filterKeepPacket, filterDropPacket)
	})
}

// handleNextIPv6SYN puts an IP header in front of the next SYN, because a raw socket of IPv6 receives none.
func (g *Gateway) handleNextIPv6SYN() error {
	return receiveWithEndpoints(g.raw6, func(segment []byte, e endpointPair) {
		const version, hopLimit = 6 << 4, 64
		header := binary.BigEndian.AppendUint16([]byte{version, 0, 0, 0}, uint16(len(segment)))
		if syn := tcpPacket(slices.Concat(header, []byte{unix.IPPROTO_TCP, hopLimit}, e.from.Addr().AsSlice(), e.to.Addr().AsSlice(), segment)); e.from.Addr().Is6() && e.to.Addr().Is6() && syn.isValid() {
			g.handleSYN(syn)
		}
	})
}
