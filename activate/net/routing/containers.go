package routing

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AnyPort, as a Target's Port, stands for all undeclared ports of a container. Each connection then carries its own port number.
const AnyPort = "*"

// Every container has a gateway of its own, so all gateways have the same address. A container for which State had no address when it started has
// DefaultContainerAddress.
var (
	GatewayAddress          = netip.AddrFrom4([4]byte{172, 29, 254, 249})
	DefaultContainerAddress = netip.AddrFrom4([4]byte{172, 29, 254, 250})
)

// Slot numbers the routes to containers' undeclared ports (AnyPort), from 1. The address of the proxy's main listener encodes only a route ID, so
// these routes get their own listeners, whose address 127.SLOT.PORT.PORT also encodes the port.
type Slot int

const slotsPerListener = 254

// Front returns the index of the proxy listener that serves this slot.
func (s Slot) Front() int { return int(s-1) / slotsPerListener }

// Address returns the loopback address that encodes this slot and a port.
func (s Slot) Address(port uint16) netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(1 + (s-1)%slotsPerListener), byte(port >> 8), byte(port)})
}

// SlotAt decodes the slot and port from a listener's index and a connection's local address. It is the inverse of Front and Address.
func SlotAt(front int, at netip.Addr) (_ Slot, port uint16, ok bool) {
	b := at.As16()
	slot, port := Slot(front*slotsPerListener+int(b[13])), uint16(b[14])<<8|uint16(b[15])
	return slot, port, b[13] != 0 && port != 0 && slot.Address(port) == at.Unmap()
}

// hasOwnNetwork reports whether r is a container with its own network. A container on the host network is reached like a plain process.
func hasOwnNetwork(r *state.Instance) bool { return r.Spec.Launch.Container.HasGateway() }

// addUndeclaredPortRoute adds the route to any port of the containers behind a name. See Target.Container for only.
func (b *routingTableBuilder) addUndeclaredPortRoute(name Name, only netip.Addr, containers []*state.Instance) {
	route := b.buildRoute(Target{System: name.System, Service: name.Service, Port: AnyPort, Node: name.Node, Container: only}, containers)
	route.Systems, route.Slot = append(Systems{name.System}, b.systemsSharingNetwork(name.System, name.Service)...), b.allocateListenerSlot(route.Target)
	for _, r := range containers {
		known := slices.ContainsFunc(route.Upstreams, func(u Upstream) bool { return u.Node == r.Node })
		if !known && isStartingWithoutPredecessor(r, containers) && !slices.Contains(route.Fenced, r.Node) {
			route.Upstreams = append(route.Upstreams, Upstream{Node: r.Node, Distance: b.distanceToNode(r.Node), LastResort: true})
		}
	}
	here, best := filterInstances(containers, func(r *state.Instance) bool { return r.Node == b.local.Node }), fitnessNotServing
	for _, r := range here {
		best = min(best, b.routingFitness(r))
	}
	for _, r := range here {
		if b.routingFitness(r) == best {
			route.Instances = append(route.Instances, r.Key)
		}
	}
	b.table.Routes = append(b.table.Routes, route)
	redirect := Redirect{Route: route.ID, Systems: route.Systems, Slot: route.Slot, Apart: b.containersDeniedAccess(containers, AnyPort)}
	if b.canBypassProxy(route, containers) {
		redirect.Instances = route.Instances
	}
	b.claimRedirect(redirect, name.Address, 0, 0)
}

// allocateListenerSlot returns the slot that target had in the previous table, or else the next slot that the previous table did not use.
func (b *routingTableBuilder) allocateListenerSlot(target Target) Slot {
	if slot := b.previous[target].Slot; slot != 0 {
		return slot
	}
	for b.lastSlot++; b.slots[b.lastSlot]; {
		b.lastSlot++
	}
	return b.lastSlot
}

// isStartingWithoutPredecessor reports whether a container is starting and replaces no older one. Such a container must be reachable already, because
// its health may depend on its clients.
func isStartingWithoutPredecessor(r *state.Instance, all []*state.Instance) bool {
	return r.Phase == state.Starting && !slices.ContainsFunc(all, func(other *state.Instance) bool { return other.Obsolete })
}
