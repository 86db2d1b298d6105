package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file lets two containers publish one port number for different protocols: see model/state/protocols.go.

const sharingHint = "One number can be TCP in one service and UDP in another only if all nodes are upgraded, both ports are public or both are " +
	"closed ports of one system, neither service has on_demand, and no ingress leads to the UDP port."

// canShareWithHolders reports whether number n is fixed on r's node, and all its holders there leave r its protocol.
func (a *allotter) canShareWithHolders(r state.Reservation, n int) bool {
	holders := a.fixedOn[state.NumberKey(r.Resource, n, r.Node)]
	excludes := func(holder state.Reservation) bool { return !a.canShare(r, holder) }
	return a.canShare != nil && len(holders) > 0 && !slices.ContainsFunc(holders, excludes)
}

// canShareNumber reports whether two reserved ports can have the same number on a node.
func (c *composer) canShareNumber(a, b state.Reservation) bool {
	isSameService := a.System == b.System && a.Service == b.Service
	return !isSameService && c.portUse(a).CanShareWith(c.portUse(b))
}

// portUse judges the ports of the composed system by its model, and those of other systems by State.
func (c *composer) portUse(port state.Reservation) state.PortUse {
	if port.System != c.in.System {
		return c.in.State.ReservedPortUse(port)
	}
	s := c.in.Model.Service(port.Service)
	if s == nil || port.Scope != state.PortFixed || c.in.State.Version < state.SidecarVersion {
		return state.PortUse{}
	}
	r := state.InstanceSpec{System: c.in.System, Service: s.Name, Network: s.Network, OnDemand: onDemand(c.in.State, s)}
	return r.PortUse(port.Name, c.ingresses)
}

// fixedPort returns the reservation, without a node, of the service's port with a fixed number.
func (c *composer) fixedPort(s *config.Service, number int) state.Reservation {
	r := state.Reservation{System: c.in.System, Service: s.Name, Resource: "ports", Scope: state.PortFixed, Number: number}
	for _, p := range s.Ports {
		if p.Assign == state.PortFixed && p.Number == number {
			r.Name = p.Name
		}
	}
	return r
}

// usesOtherProtocol reports whether the author of a model could expect to get a number that is taken: the port is published for
// one protocol, and a holder of the number for the other.
func (c *composer) usesOtherProtocol(r state.Reservation) bool {
	own := c.publication(r).OnlyProtocol()
	return own != "" && slices.ContainsFunc(c.numbers.fixedOn[r.NumberKey()], func(holder state.Reservation) bool {
		held := c.publication(holder).OnlyProtocol()
		return held != "" && held != own
	})
}

func (c *composer) publication(port state.Reservation) state.Publication {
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

// noteProtocols sets Reservation.Protocol for the fixed ports of the instances. A reservation that has none stays as it is, so that
// an upgrade changes no deployed system. The second holder of a number is always new, and so has a protocol.
func (c *composer) noteProtocols(instances []state.InstanceSpec) {
	if c.in.State.Version < state.SidecarVersion {
		return
	}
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
