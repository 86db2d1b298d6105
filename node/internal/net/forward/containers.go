package forward

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// destination is what an address of a front stands for: a route, or a slot and a port. Behind a former port, it is a target.
type destination struct {
	id     routing.RouteID
	slot   routing.Slot
	number uint16
	target routing.Target
}

// front reads the addresses of one of the proxy's sockets.
type front func(netip.Addr) (destination, bool)

func mainFront(at netip.Addr) (d destination, ok bool) {
	d.id, ok = routing.RouteAt(at)
	return d, ok
}

func slotFront(index int) front {
	return func(at netip.Addr) (d destination, ok bool) {
		d.slot, d.number, ok = routing.SlotAt(index, at)
		return d, ok
	}
}

func (d destination) isShared() bool { return d.target != routing.Target{} }

func (d destination) route(t *table) *route {
	if d.isShared() {
		return t.byTarget[d.target]
	}
	if d.slot != 0 {
		return t.bySlot[d.slot]
	}
	return t.byID[d.id]
}

// ServeSlots is ServeFront for the front of slots with that index.
func (f *Forwarder) ServeSlots(ctx context.Context, l net.Listener, index int) {
	f.serveFront(ctx, l, slotFront(index))
}

// ServeSlotDatagrams is the same for ServeDatagrams.
func (f *Forwarder) ServeSlotDatagrams(ctx context.Context, socket *net.UDPConn, index int) {
	f.serveDatagrams(ctx, socket, slotFront(index))
}

// enter connects to an undeclared port of a container on this node.
func (f *Forwarder) enter(req Request) (net.Conn, error) {
	r := f.table.Load().byTarget[req.Target]
	if r == nil {
		return nil, errors.New("the route to the service has just been removed")
	}
	c, err := handoff.Enter(f.cfg.Dir, handoff.Entry{Instances: r.Instances, Port: req.Number, Datagrams: req.Datagrams})
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, errNotListening
	}
	if udp, ok := c.(*net.UDPConn); ok {
		return frameSocket(udp), nil
	}
	return c, err
}
