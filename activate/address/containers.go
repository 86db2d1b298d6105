package address

import (
	"context"
	"net"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// Gateway leads into the network of a container.
type Gateway interface {
	// Inside calls f in the container's network namespace.
	Inside(f func())
	// Dial connects to a port there, for a client.
	Dial(ctx context.Context, datagrams bool, client netip.Addr, port uint16) (net.Conn, error)
	// Join relays in the background, and calls done at the end.
	Join(ctx context.Context, a, b net.Conn, done func())
}

// container is a start with a network of its own. Its instance ports only name the ports inside.
type container struct {
	Gateway
	inside  map[int]uint16 // by instance port
	sockets sockets
}

// AddContainer says that a start is reached through a gateway, at the ports that its program says.
func (t *Table) AddContainer(id string, g Gateway, ports []Own) {
	c := &container{Gateway: g, inside: map[int]uint16{}}
	for _, p := range ports {
		c.inside[p.Gets] = uint16(p.Says)
	}
	t.containers.Store(id, c)
}

// RemoveContainer undoes AddContainer.
func (t *Table) RemoveContainer(id string) {
	if c, ok := t.containers.LoadAndDelete(id); ok {
		c.(*container).sockets.close()
	}
}

// container returns nil for a start in the machine's network.
func (t *Table) container(id string) *container {
	found, _ := t.containers.Load(id)
	c, _ := found.(*container)
	return c
}

// withSockets calls f with the sockets among which a target's is, and its address there.
func (a *address) withSockets(to Target, f func(*sockets, netip.AddrPort)) {
	c := a.t.container(to.ID)
	if c == nil {
		f(a.t.sockets, a.behind(to.Port))
		return
	}
	c.sockets.files.Store(a.t.sockets.files.Load())
	c.Inside(func() { f(&c.sockets, netip.AddrPortFrom(routing.ContainerAddress, c.inside[to.Port])) })
	if a.t.container(to.ID) != c { // f may have opened what RemoveContainer had closed
		c.sockets.close()
	}
}

// receives reports whether a target has a UDP socket.
func (a *address) receives(to Target) (ok bool) {
	a.withSockets(to, func(s *sockets, at netip.AddrPort) { ok = s.receiver(at) })
	return ok
}

func (a *address) dialUDP(ctx context.Context, client netip.Addr, to Target) (*net.UDPConn, error) {
	c := a.t.container(to.ID)
	if c == nil {
		return net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a.behind(to.Port)))
	}
	conn, err := c.Dial(ctx, true, client, c.inside[to.Port])
	udp, _ := conn.(*net.UDPConn)
	return udp, err
}

// carry relays a connection to a container. Unlike others, it survives an upgrade of the keeper. Called with mu held.
func (a *address) carry(to *container, client held, near net.Conn) {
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

// connections counts those that others have made to any port of the container.
func (c *container) connections() (n int) {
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
