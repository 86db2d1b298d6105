package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file lets two containers publish the same port number for different protocols: see model/state/protocols.go.

const portSharingHint = "One number can be TCP in one service and UDP in another only if both ports are public or both are " +
	"closed ports of one system, neither service has on_demand, and no ingress leads to the UDP port."

// canSharePortWithHolders reports whether port number n is already reserved on r's node, and only for the other protocol (TCP or UDP).
func (a *allotter) canSharePortWithHolders(r state.Reservation, n int) bool {
	holders := a.fixedOn[state.NumberKey(r.Resource, n, r.Node)]
	excludes := func(holder state.Reservation) bool { return !a.canShare(r, holder) }
	return a.canShare != nil && len(holders) > 0 && !slices.ContainsFunc(holders, excludes)
}

func (c *composer) canSharePortNumber(a, b state.Reservation) bool {
	isSameService := a.System == b.System && a.Service == b.Service
	return !isSameService && c.portUse(a).CanShareWith(c.portUse(b))
}

// portUse returns how a port is used. It reads the new model for the system being composed, and State for other systems.
func (c *composer) portUse(port state.Reservation) state.PortUse {
	if port.System != c.in.System {
		return c.in.State.ReservedPortUse(port)
	}
	s := c.in.Model.Service(port.Service)
	if s == nil || port.Scope != state.PortFixed {
		return state.PortUse{}
	}
	r := state.InstanceSpec{System: c.in.System, Service: s.Name, Network: s.Network, OnDemand: onDemand(s)}
	return r.PortUse(port.Name, c.ingresses)
}

// fixedPortReservation returns the reservation, with no node set, for a service's port with a fixed number.
func (c *composer) fixedPortReservation(s *config.Service, number int) state.Reservation {
	r := state.Reservation{System: c.in.System, Service: s.Name, Resource: "ports", Scope: state.PortFixed, Number: number}
	for _, p := range s.Ports {
		if p.Assign == state.PortFixed && p.Number == number {
			r.Name = p.Name
		}
	}
	return r
}

// usesOtherProtocol reports whether a port is published only for TCP while another service has its number only for UDP, or vice versa. The model's
// author could then expect to share the number.
func (c *composer) usesOtherProtocol(r state.Reservation) bool {
	own := c.publicationOfPort(r).OnlyProtocol()
	return own != "" && slices.ContainsFunc(c.numbers.fixedOn[r.NumberKey()], func(holder state.Reservation) bool {
		held := c.publicationOfPort(holder).OnlyProtocol()
		return held != "" && held != own
	})
}

func (c *composer) publicationOfPort(port state.Reservation) state.Publication {
	if s := c.in.Model.Service(port.Service); s != nil && port.System == c.in.System {
		return state.InstanceSpec{Network: s.Network}.Publication(port.Name)
	}
	for _, r := range c.in.State.ServiceInstances(port.System, port.Service) {
		if !r.Obsolete {
			return r.Publication(port.Name)
		}
	}
	return ""
}

// setReservationProtocols sets Reservation.Protocol for the instances' fixed ports. An existing reservation without a protocol is left alone, so that
// an upgrade changes no deployed system. The second holder of a number is always new, and so gets a protocol.
func (c *composer) setReservationProtocols(instances []state.InstanceSpec) {
	for i := range instances {
		r := &instances[i]
		if r.Network == nil {
			continue
		}
		for name, publication := range r.Network.Publish {
			key := state.Reservation{System: r.System, Service: r.Service, Name: name, Resource: "ports", Node: r.Node}.Key()
			wanted, have := c.reserved[key], c.in.State.Reservations.At(key)
			if staysWithout := have.Number == wanted.Number && have.Protocol == ""; wanted.Scope == state.PortFixed && !staysWithout {
				wanted.Protocol = publication.OnlyProtocol()
				c.reserved[key] = wanted
			}
		}
	}
}
