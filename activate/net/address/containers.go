package address

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Gateway gives access to the network of a container.
type Gateway interface {
	// Inside calls f in the container's network namespace.
	Inside(f func())
	// OwnAddresses returns the container's IP addresses.
	OwnAddresses() []netip.Addr
	// Declare says whether the address of a port leads to the container, which other containers may then reach there without this package.
	Declare(port uint16, leads bool)
	// LastCall returns how long ago another container has done so.
	LastCall(port uint16) (ago time.Duration, ok bool)
	// Dial connects to a port of the container, which sees client as the source address.
	Dial(ctx context.Context, datagrams bool, client netip.Addr, port uint16) (net.Conn, error)
	// Join relays between a and b in the background, and calls done when the connection has ended.
	Join(ctx context.Context, a, b net.Conn, done func())
}

// containerTarget is a running instance with its own network namespace. Its instance ports are only labels for the ports inside the container.
type containerTarget struct {
	Gateway
	containerPorts map[int]uint16 // the port inside the container, by instance port
	sockets        sockets
	namespace      uint64 // see namespaceCookie
}

// AddContainer registers the program run with the given id as a container, whose ports are reached through the gateway g.
func (t *Table) AddContainer(id string, g Gateway, ports []Own) {
	c := &containerTarget{Gateway: g, containerPorts: map[int]uint16{}}
	g.Inside(func() { c.namespace = namespaceCookie() })
	for _, p := range ports {
		c.containerPorts[p.Gets] = uint16(p.Says)
		g.Declare(uint16(p.Says), false)
	}
	t.containers.Store(id, c)
}

// RemoveContainer undoes AddContainer.
func (t *Table) RemoveContainer(id string) {
	if found, ok := t.containers.LoadAndDelete(id); ok {
		c := found.(*containerTarget)
		c.sockets.close()
		for _, port := range c.containerPorts {
			t.traffic.countAsUsual(portInNamespace{c.namespace, uint64(port)})
		}
	}
}

// containerByID returns the container with the given id, or nil for a process in the machine's network.
func (t *Table) containerByID(id string) *containerTarget {
	found, _ := t.containers.Load(id)
	c, _ := found.(*containerTarget)
	return c
}

// declareLeading tells the gateways of containers which of them get the address's connections from now on. The caller must hold a.mu.
func (a *address) declareLeading() {
	for _, r := range slices.Concat(a.leading, a.led) {
		if c := a.t.containerByID(r.ID); c != nil {
			c.Declare(c.containerPorts[r.Port], slices.ContainsFunc(a.leading, func(l route) bool { return l.ID == r.ID }))
		}
	}
}

// countInContainers has the traffic of the address counted in its containers, because not all of it passes the door. The caller must hold a.mu.
func (a *address) countInContainers() {
	door := portInNamespace{machineNamespace(), uint64(a.door.at.Port())}
	for _, r := range a.leading {
		if c := a.t.containerByID(r.ID); c != nil {
			a.t.traffic.countAs(portInNamespace{c.namespace, uint64(c.containerPorts[r.Port])}, a.door.at.Port())
			a.t.traffic.countAs(door, 0)
		} else {
			a.t.traffic.countAsUsual(door)
		}
	}
}

// containerUsage adds the connections that have not passed the address to its usage: those of the proxy, and of other containers.
func (a *address) containerUsage(u Usage, targets []Target) Usage {
	open := 0
	for _, to := range targets {
		if c := a.t.containerByID(to.ID); c != nil {
			open += c.countInboundConnections(c.containerPorts[to.Port])
			if ago, ok := c.LastCall(c.containerPorts[to.Port]); ok {
				u.Quiet = min(u.Quiet, ago)
			}
		}
	}
	u.Open = max(u.Open, open)
	return u
}

// withTargetSockets calls f with the socket list of the target's network namespace, and the target's addresses in that namespace until f finds a socket.
func (a *address) withTargetSockets(to Target, f func(*sockets, netip.AddrPort) (found bool)) {
	c := a.t.containerByID(to.ID)
	if c == nil {
		f(a.t.sockets, a.behind(to.Port))
		return
	}
	c.sockets.files.Store(a.t.sockets.files.Load())
	c.Inside(func() {
		for _, own := range c.OwnAddresses() {
			if f(&c.sockets, netip.AddrPortFrom(own, c.containerPorts[to.Port])) {
				return
			}
		}
	})
	if a.t.containerByID(to.ID) != c { // the container was removed meanwhile, and f may have reopened the socket list that RemoveContainer closed
		c.sockets.close()
	}
}

func (a *address) listensOnUDP(to Target) (ok bool) {
	a.withTargetSockets(to, func(s *sockets, at netip.AddrPort) bool { ok = s.receiver(at); return ok })
	return ok
}

func (a *address) dialUDP(ctx context.Context, client netip.Addr, to Target) (*net.UDPConn, error) {
	c := a.t.containerByID(to.ID)
	if c == nil {
		return net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a.behind(to.Port)))
	}
	conn, err := c.Dial(ctx, true, client, c.containerPorts[to.Port])
	udp, _ := conn.(*net.UDPConn)
	return udp, err
}

// relayToContainer relays a client connection to a container, in a way that survives an upgrade of this process. The caller must hold a.mu.
func (a *address) relayToContainer(to *containerTarget, client held, near net.Conn) {
	a.carried++
	a.t.work.Add(1)
	to.Join(a.t.ctx, client.stream, near, func() {
		defer a.t.work.Done()
		<-a.t.slots
		a.mu.Lock()
		defer a.mu.Unlock()
		a.carried--
	})
}

// countInboundConnections counts the connections to a port from outside the container, or to any port for 0.
func (c *containerTarget) countInboundConnections(port uint16) (n int) {
	own := c.OwnAddresses()
	c.Inside(func() {
		for _, file := range listed("tcp") {
			listens := map[uint16]bool{}
			for s := range file {
				switch {
				case s.state == stateListen:
					listens[s.local.Port()] = port == 0 || port == s.local.Port()
				case listens[s.local.Port()] && slices.Contains(own, s.local.Addr()) && s.remote != s.local.Addr() && s.inUse():
					n++
				}
			}
		}
	})
	return n
}
