package gateway

import (
	"context"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/internal/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	connectTimeout = 2 * time.Minute // about as long as the container's kernel tries
	confirmation   = "+\n"           // of a front
)

// keepAlive stands in for the program's own probes, which end at the gateway.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 30 * time.Second, Count: 20}

// connect makes the connection that the container has asked for.
func (g *Gateway) connect(datagrams bool, asked netip.AddrPort) (c net.Conn, err error) {
	way, allowed := g.route(asked)
	if !allowed || !g.mayReach(localsock.ProtocolOf(datagrams), asked, way) {
		return nil, syscall.ECONNREFUSED
	}
	ctx, cancel := context.WithTimeout(g.ctx, connectTimeout)
	defer cancel()
	if !datagrams && asked.Addr() == state.VirtualAddress(g.Name) {
		// A container reaches itself under all its names, also before it is healthy and while its predecessor still serves.
		if c, err := g.Dial(ctx, false, netip.Addr{}, asked.Port()); err == nil {
			return c, nil
		}
	}
	c, err = g.set.Enter(ctx, handoff.Entry{Instances: way.Instances, Port: asked.Port(), Datagrams: datagrams})
	switch {
	case err == nil:
	case datagrams:
		return stamped(way).DialContext(ctx, "udp4", way.To.String())
	case way.Front:
		c, err = dialFront(ctx, way, g.set.hasListened(asked))
	default:
		c, err = stamped(way).DialContext(ctx, "tcp4", way.To.String())
		// Network devices act on priorities. On this machine the stamp stays: a listener with a full queue filters later packets too.
		if err == nil && !g.isMachine(way.To.Addr()) {
			_ = control(c.(syscall.Conn), func(fd int) error {
				return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, way.LastingPriority())
			})
		}
	}
	if err == nil && way.Front && !datagrams {
		g.set.noteListened(asked)
	}
	return c, err
}

func (g *Gateway) isMachine(address netip.Addr) bool {
	if address.String() == g.Host {
		return true
	}
	local, _ := localsock.IsLocal(address) // an address without a route is not local
	return local
}

// route keeps the container from the machine's loopback addresses, and from link-local ones, where clouds hand out the machine's
// credentials: rules for forwarded packets do not see the keeper's connections. The gateway's address stands for the machine.
func (g *Gateway) route(asked netip.AddrPort) (sockhook.Way, bool) {
	switch to := asked.Addr(); {
	case !g.isOpen():
		return sockhook.Way{}, false
	case to == routing.GatewayAddress:
		if way, allowed := g.set.rules.Route(g.System, g.Name, asked); way.Redirected {
			return way, allowed
		}
		return g.route(netip.AddrPortFrom(machineAddress(g.Host), asked.Port()))
	case subnet.Contains(to), !to.IsGlobalUnicast():
		return sockhook.Way{}, false
	}
	return g.set.rules.Route(g.System, g.Name, asked)
}

// machineAddress returns the node's host, or else another address of the machine that a container may reach, if it has one.
func machineAddress(host string) netip.Addr {
	usable := func(a netip.Addr) bool { return a.Is4() && a.IsGlobalUnicast() && !subnet.Contains(a) }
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

// stamped returns a dialer whose packets tell closed ports which system they come from.
func stamped(way sockhook.Way) *net.Dialer {
	return &net.Dialer{KeepAliveConfig: keepAlive, Control: with(latePort, option{unix.SOL_SOCKET, unix.SO_PRIORITY, way.Priority})}
}

// dialFront returns when the proxy has reached an instance.
func dialFront(ctx context.Context, way sockhook.Way, hasListened bool) (net.Conn, error) {
	dialer, source := stamped(way), routing.FirstSource
	if hasListened {
		source = routing.RepeatSource
	}
	dialer.LocalAddr = &net.TCPAddr{IP: source.AsSlice()}
	c, err := dialer.DialContext(ctx, "tcp4", way.To.String())
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := io.ReadFull(c, make([]byte, len(confirmation))); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
