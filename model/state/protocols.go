package state

import "slices"

// Two containers on a node may publish one port number, if one publishes it only for TCP and the other only for UDP.
// They then share one address, which chooses between them by protocol. Since SidecarVersion.

// Protocol is a transport protocol, as a Publication writes it.
type Protocol string

// The protocols of a port.
const (
	TCP Protocol = "tcp"
	UDP Protocol = "udp"
)

// OnlyProtocol returns the protocol of all items; "" if there are none, or if they differ.
func (p Publication) OnlyProtocol() Protocol {
	all := p.Endpoints()
	switch {
	case len(all) == 0 || slices.ContainsFunc(all, func(e Endpoint) bool { return e.UDP != all[0].UDP }):
		return ""
	case all[0].UDP:
		return UDP
	}
	return TCP
}

// PortUse is what decides whether two ports can have the same number. The zero value shares its number with no port.
type PortUse struct {
	protocol  Protocol
	closedFor string // the system of a closed port
}

// PortUse returns the use of one of the instance's fixed ports. ingresses are those of the instance's system.
func (r InstanceSpec) PortUse(port string, ingresses []Ingress) PortUse {
	use := PortUse{protocol: r.Publication(port).OnlyProtocol()}
	if r.Closes(port) {
		use.closedFor = r.System
	}
	leadsHere := func(b IngressBackend) bool { return b.Service == r.Service && b.Port == port }
	hasIngress := slices.ContainsFunc(ingresses, func(in Ingress) bool { return slices.ContainsFunc(in.Backends(), leadsHere) })
	if needsTCPToo := use.protocol == UDP && hasIngress; needsTCPToo || r.OnDemand != nil { // clients wake a service by port number
		return PortUse{}
	}
	return use
}

// CanShareWith reports whether the two ports can have the same number. The kernel's rules close a number for both protocols,
// so both ports must admit the same clients.
func (u PortUse) CanShareWith(other PortUse) bool {
	return u.protocol != "" && other.protocol != "" && u.protocol != other.protocol && u.closedFor == other.closedFor
}

// ReservedPortUse returns the use of a reserved port in the newest generation of its system.
func (s *State) ReservedPortUse(port Reservation) PortUse {
	if s.Version < SidecarVersion || port.Resource != "ports" || port.Scope != PortFixed {
		return PortUse{}
	}
	for r := range s.refsUnder(port.System + "/" + port.Service + "/") {
		if !r.Obsolete && r.Node == port.Node {
			return r.PortUse(port.Name, s.Systems.At(r.System).AllIngresses())
		}
	}
	return PortUse{}
}

// SharesNumber reports whether two instances of different services publish a port number for different protocols.
func (s *State) SharesNumber(a, b *Instance, number int) bool {
	if s.Version < SidecarVersion || a.System == b.System && a.Service == b.Service {
		return false
	}
	return a.PortUse(a.PublishedAt(number), nil).CanShareWith(b.PortUse(b.PublishedAt(number), nil))
}

// mayReserveBeside reports whether a new reservation leaves the number's present holder its protocol. A generation may change the
// protocols of its own system's ports, so those are left to the proposer.
func mayReserveBeside(s *State, r, holder Reservation) bool {
	if s.Version < SidecarVersion || r.Protocol == "" || r.Protocol == holder.Protocol || holder.Scope != PortFixed {
		return false
	}
	held := s.ReservedPortUse(holder).protocol
	return r.System == holder.System || held != "" && held != r.Protocol
}

// indexKey returns the reservation's key in the Numbers index.
func (r Reservation) indexKey() string {
	if r.Protocol == "" {
		return r.NumberKey()
	}
	return r.NumberKey() + "/" + string(r.Protocol)
}
