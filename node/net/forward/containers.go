package forward

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// redirectDestination is the destination of a redirected client connection: a route id, a container and port number, or a shared port's target.
type redirectDestination struct {
	id     routing.RouteID
	slot   routing.Slot
	number uint16
	target routing.Target
}

// addressDecoder decodes the destination from the local address at which a redirected connection arrives.
type addressDecoder func(netip.Addr) (redirectDestination, bool)

func decodeRouteAddress(at netip.Addr) (d redirectDestination, ok bool) {
	d.id, ok = routing.RouteAt(at)
	return d, ok
}

func containerAddressDecoder(index int) addressDecoder {
	return func(at netip.Addr) (d redirectDestination, ok bool) {
		d.slot, d.number, ok = routing.SlotAt(index, at)
		return d, ok
	}
}

func (d redirectDestination) isSharedPort() bool { return d.target != routing.Target{} }

func (d redirectDestination) route(t *indexedRoutingTable) *route {
	if d.isSharedPort() {
		return t.byTarget[d.target]
	}
	if d.slot != 0 {
		return t.bySlot[d.slot]
	}
	return t.byID[d.id]
}

// ServeSlots is like ServeFront, for connections to any port of a container (routing.Slot). index says which of the slot listeners l is.
func (f *Forwarder) ServeSlots(ctx context.Context, l net.Listener, index int) {
	f.serveRedirectedConns(ctx, l, containerAddressDecoder(index))
}

// ServeSlotDatagrams is like ServeSlots, for UDP.
func (f *Forwarder) ServeSlotDatagrams(ctx context.Context, socket *net.UDPConn, index int) {
	f.serveDatagrams(ctx, socket, containerAddressDecoder(index))
}

func (f *Forwarder) dialContainerPort(req Request) (net.Conn, error) {
	r := f.table.Load().byTarget[req.Target]
	if r == nil {
		return nil, errors.New("the route to the service has just been removed")
	}
	c, err := handoff.Enter(f.cfg.Dir, handoff.Entry{Instances: r.Instances, Port: req.Number, Datagrams: req.Datagrams, Visitor: req.Visitor})
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, errNotListening
	}
	if udp, ok := c.(*net.UDPConn); ok {
		return newDatagramStream(udp), nil
	}
	return c, err
}
