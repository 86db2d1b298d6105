package routing

import (
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// AnyPort is the Port of a Target that stands for all undeclared ports of a container. Each connection brings its number.
const AnyPort = "*"

// Every container has the same two addresses, in a network of its own.
var (
	GatewayAddress   = netip.AddrFrom4([4]byte{172, 29, 254, 249})
	ContainerAddress = netip.AddrFrom4([4]byte{172, 29, 254, 250})
)

// A client that comes to a front from one of these addresses first gets a line, when an instance has accepted. From
// FirstSource it is reset at once if a container runs and does not listen; from RepeatSource it waits.
var (
	FirstSource  = netip.AddrFrom4([4]byte{127, 0, 255, 1})
	RepeatSource = netip.AddrFrom4([4]byte{127, 0, 255, 2})
)

// Slot numbers the routes with AnyPort, from 1. The front's addresses have no room for a port, so these routes have fronts
// of their own, where the address is 127.SLOT.PORT.PORT.
type Slot int

const slotsPerFront = 254

// Front returns the index of the slot's front.
func (s Slot) Front() int { return int(s-1) / slotsPerFront }

// Address returns where connections for a port arrive at that front.
func (s Slot) Address(port uint16) netip.Addr {
	return netip.AddrFrom4([4]byte{127, byte(1 + (s-1)%slotsPerFront), byte(port >> 8), byte(port)})
}

// SlotAt is the inverse of Front and Address.
func SlotAt(front int, at netip.Addr) (_ Slot, port uint16, ok bool) {
	b := at.As16()
	slot, port := Slot(front*slotsPerFront+int(b[13])), uint16(b[14])<<8|uint16(b[15])
	return slot, port, b[13] != 0 && port != 0 && slot.Address(port) == at.Unmap()
}

// isContainer is false for a container on the host network, whose ports are reached like those of a process.
func isContainer(r *state.Instance) bool { return r.Spec.Launch.Container.HasGateway() }

// addAnyPort leads the undeclared ports of a name to its containers.
func (b *builder) addAnyPort(name Name, containers []*state.Instance) {
	route := b.route(Target{System: name.System, Service: name.Service, Port: AnyPort, Node: name.Node}, containers)
	route.Systems, route.Slot = append(Systems{name.System}, b.neighbours(name.System, name.Service)...), b.slot(route.Target)
	for _, r := range containers {
		known := slices.ContainsFunc(route.Upstreams, func(u Upstream) bool { return u.Node == r.Node })
		if !known && startsAlone(r, containers) && !slices.Contains(route.Fenced, r.Node) {
			route.Upstreams = append(route.Upstreams, Upstream{Node: r.Node, Distance: b.distance(r.Node), LastResort: true})
		}
	}
	here, best := those(containers, func(r *state.Instance) bool { return r.Node == b.local.Node }), absent
	for _, r := range here {
		best = min(best, b.fitness(r))
	}
	for _, r := range here {
		if b.fitness(r) == best {
			route.Instances = append(route.Instances, r.Key)
		}
	}
	b.table.Routes = append(b.table.Routes, route)
	redirect := Redirect{Route: route.ID, Systems: route.Systems, Slot: route.Slot, Apart: b.apart(containers, AnyPort)}
	if b.staysHere(route, containers) {
		redirect.Instances = route.Instances
	}
	b.claim(redirect, name.Address, 0, 0)
}

// slot returns the slot that a target had, or the first that the previous table did not use.
func (b *builder) slot(target Target) Slot {
	if slot := b.previous[target].Slot; slot != 0 {
		return slot
	}
	for b.lastSlot++; b.slots[b.lastSlot]; {
		b.lastSlot++
	}
	return b.lastSlot
}

// startsAlone reports whether a container is starting, and takes the place of no other. Its health may depend on its clients.
func startsAlone(r *state.Instance, all []*state.Instance) bool {
	return r.Phase == state.Starting && !slices.ContainsFunc(all, func(other *state.Instance) bool { return other.Obsolete })
}
