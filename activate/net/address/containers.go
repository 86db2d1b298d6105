package address

import (
	"context"
	"net"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// Gateway gives access to the network of a container.
type Gateway interface {
	// Inside calls f in the container's network namespace.
	Inside(f func())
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
}

// AddContainer registers the program run with the given id as a container, whose ports are reached through the gateway g.
func (t *Table) AddContainer(id string, g Gateway, ports []Own) {
	c := &containerTarget{Gateway: g, containerPorts: map[int]uint16{}}
	for _, p := range ports {
		c.containerPorts[p.Gets] = uint16(p.Says)
	}
	t.containers.Store(id, c)
}

// RemoveContainer undoes AddContainer.
func (t *Table) RemoveContainer(id string) {
	if c, ok := t.containers.LoadAndDelete(id); ok {
		c.(*containerTarget).sockets.close()
	}
}

// containerByID returns the container with the given id, or nil for a process in the machine's network.
func (t *Table) containerByID(id string) *containerTarget {
	found, _ := t.containers.Load(id)
	c, _ := found.(*containerTarget)
	return c
}

// withTargetSockets calls f with the socket list of the target's network namespace, and the target's address in that namespace.
func (a *address) withTargetSockets(to Target, f func(*sockets, netip.AddrPort)) {
	c := a.t.containerByID(to.ID)
	if c == nil {
		f(a.t.sockets, a.behind(to.Port))
		return
	}
	c.sockets.files.Store(a.t.sockets.files.Load())
	c.Inside(func() { f(&c.sockets, netip.AddrPortFrom(routing.ContainerAddress, c.containerPorts[to.Port])) })
	if a.t.containerByID(to.ID) != c { // the container was removed meanwhile, and f may have reopened the socket list that RemoveContainer closed
		c.sockets.close()
	}
}

func (a *address) listensOnUDP(to Target) (ok bool) {
	a.withTargetSockets(to, func(s *sockets, at netip.AddrPort) { ok = s.receiver(at) })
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

func (c *containerTarget) countInboundConnections() (n int) {
	c.Inside(func() {
		for _, file := range listed("tcp") {
			listens := map[uint16]bool{}
			for s := range file {
				switch {
				case s.state == stateListen:
					listens[s.local.Port()] = true
				case listens[s.local.Port()] && s.local.Addr() == routing.ContainerAddress && s.inUse():
					n++
				}
			}
		}
	})
	return n
}
