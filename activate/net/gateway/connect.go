package gateway

import (
	"context"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	connectTimeout    = 2 * time.Minute // about as long as the container's kernel retransmits its SYN
	proxyAcceptedLine = "+\n"           // the line that the node's proxy sends once an instance of the destination service has accepted the connection
)

// upstreamKeepAlive replaces the program's own TCP keep-alives, which reach only the gateway.
var upstreamKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 30 * time.Second, Count: 20}

func (g *Gateway) dialDestination(datagrams bool, asked netip.AddrPort) (net.Conn, error) {
	if asked == gatewayNameServer && len(g.NameServers) > 0 {
		return g.dialOwnNameServers(datagrams)
	}
	return g.dialByRules(datagrams, asked)
}

func (g *Gateway) dialByRules(datagrams bool, asked netip.AddrPort) (c net.Conn, err error) {
	to, ok := g.destinationOf(asked.Addr())
	asked = netip.AddrPortFrom(to, asked.Port())
	way, allowed := g.routeConnection(asked)
	if !ok || !allowed || !g.mayReachNodePort(localsock.ProtocolOf(datagrams), asked, way) {
		return nil, syscall.ECONNREFUSED
	}
	ctx, cancel := context.WithTimeout(g.ctx, connectTimeout)
	defer cancel()
	if !datagrams && asked.Addr() == state.VirtualAddress(g.Name) {
		// A container always reaches itself under its service's names, even before it is healthy and while its predecessor still serves.
		if c, err := g.Dial(ctx, false, netip.Addr{}, asked.Port()); err == nil {
			return c, nil
		}
	}
	caller := routing.Caller{Container: g.Endpoint().Addresses.Cluster}
	c, err = g.set.Enter(ctx, handoff.Entry{Instances: way.Instances, Port: asked.Port(), Datagrams: datagrams, Visitor: caller.Container})
	dialer := systemTaggedDialer(way)
	if caller.Waits = way.Front && g.set.hasAcceptedBefore(asked); g.namesCaller(asked, way) {
		dialer.LocalAddr = localAddress(datagrams, caller.Source())
	}
	switch {
	case err == nil:
	case datagrams:
		return dialer.DialContext(ctx, "udp", way.To.String())
	case way.Front:
		c, err = dialProxy(ctx, dialer, way)
	default:
		c, err = dialer.DialContext(ctx, "tcp", way.To.String())
		// Clear the low bits of the socket priority (which identifies the container's system), because network devices act on them. For a local
		// destination the priority stays, because a listener with a full queue also filters later packets.
		if err == nil && !g.isMachineAddress(way.To.Addr()) {
			_ = unixnet.WithFD(c.(syscall.Conn), func(fd int) error {
				return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, way.LastingPriority())
			})
		}
	}
	if err == nil && way.Front && !datagrams {
		g.set.recordAcceptedAddress(asked)
	}
	return c, err
}

// namesCaller reports whether a connection ends in the proxy or in this process, which learn the caller from the source address. Other servers may
// trust a loopback address.
func (g *Gateway) namesCaller(asked netip.AddrPort, way sockhook.Way) bool {
	if asked.Addr() == routing.GatewayAddress { // the name server answers with the addresses of containers only to a caller that really has one
		return way.Redirected && g.Addresses.Cluster.IsValid()
	}
	return way.Front || way.Redirected && g.set.peers.directory.Load().LeadsToContainers(asked.Addr())
}

func localAddress(datagrams bool, address netip.Addr) net.Addr {
	if datagrams {
		return &net.UDPAddr{IP: address.AsSlice()}
	}
	return &net.TCPAddr{IP: address.AsSlice()}
}

func (g *Gateway) isMachineAddress(address netip.Addr) bool {
	if address.String() == g.Host {
		return true
	}
	local, _ := localsock.IsLocal(address) // on error local is false, which is right: an address without a route is not local
	return local
}

// routeConnection decides where a container's connection goes, and whether it is allowed. The gateway's address means the machine. Loopback and
// link-local addresses (cloud metadata) are blocked here, because the firewall's forwarding rules do not see this process's connections.
func (g *Gateway) routeConnection(asked netip.AddrPort) (sockhook.Way, bool) {
	switch to := asked.Addr(); {
	case !g.mayOpenConnections():
		return sockhook.Way{}, false
	case to == routing.GatewayAddress:
		if way, allowed := g.set.rules.Route(g.System, g.Name, asked); way.Redirected {
			if asked == gatewayNameServer && len(g.NameServers) > 0 { // the node's name servers must not see this container's queries
				way.To = netip.AddrPortFrom(routing.InternalResolverAddress(g.System), way.To.Port())
			}
			return way, allowed
		}
		return g.routeConnection(netip.AddrPortFrom(machineAddress(g.Host), asked.Port()))
	case gatewaySubnet.Contains(to), !to.IsGlobalUnicast(), isBlockedIPv6(to):
		return sockhook.Way{}, false
	}
	return g.set.rules.Route(g.System, g.Name, asked)
}

// machineAddress returns an IPv4 address of this machine that a container may reach, preferring the node's host. It is zero if there is none.
func machineAddress(host string) netip.Addr {
	usable := func(a netip.Addr) bool { return a.Is4() && a.IsGlobalUnicast() && !gatewaySubnet.Contains(a) }
	if own, _ := netip.ParseAddr(host); usable(own) {
		return own
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if p, _ := netip.ParsePrefix(a.String()); usable(p.Addr()) {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

// systemTaggedDialer returns a dialer whose socket priority identifies the container's system, for ports that admit only certain systems.
func systemTaggedDialer(way sockhook.Way) *net.Dialer {
	return &net.Dialer{KeepAliveConfig: upstreamKeepAlive, Control: setSocketOptions(optBindAddressNoPort, socketOption{unix.SOL_SOCKET, unix.SO_PRIORITY, way.Priority})}
}

// dialProxy connects through the node's proxy, and returns once the proxy confirms that an instance has accepted.
func dialProxy(ctx context.Context, dialer *net.Dialer, way sockhook.Way) (net.Conn, error) {
	c, err := dialer.DialContext(ctx, "tcp4", way.To.String())
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := io.ReadFull(c, make([]byte, len(proxyAcceptedLine))); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
