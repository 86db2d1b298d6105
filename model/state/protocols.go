package state

import "slices"

// Two containers on a node may publish one port number, if one publishes it only for TCP and the other only for UDP.
// They then share one address, which chooses between them by protocol. Since sixthRelease.

// Protocol is a transport protocol (TCP or UDP), spelled as in a Publication.
type Protocol string

// The transport protocols on which a port can be published.
const (
	TCP Protocol = "tcp"
	UDP Protocol = "udp"
)

// OnlyProtocol returns the protocol that all endpoints of p use. It returns "" if p is empty or uses both TCP and UDP.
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

// PortUse has the properties of a port that decide whether another port can use the same number. The zero value never shares its number.
type PortUse struct {
	protocol  Protocol
	closedFor string // the system that may connect to a cluster-internal port; empty for a public port
}

// PortUse returns the protocol and access rule of one of the instance's fixed ports, which decide whether the port can share its number.
func (r InstanceSpec) PortUse(port string, ingresses []Ingress) PortUse {
	use := PortUse{protocol: r.Publication(port).OnlyProtocol()}
	if r.Closes(port) {
		use.closedFor = r.System
	}
	leadsHere := func(b IngressBackend) bool { return b.Service == r.Service && b.Port == port }
	hasIngress := slices.ContainsFunc(ingresses, func(in Ingress) bool { return slices.ContainsFunc(in.Backends(), leadsHere) })
	if needsTCPToo := use.protocol == UDP && hasIngress; needsTCPToo || r.OnDemand != nil { // a sleeping service is woken by port number alone, so it cannot share one
		return PortUse{}
	}
	return use
}

// CanShareWith reports whether the two ports can have the same number. Firewall rules cover both protocols, so both must admit the same clients.
func (u PortUse) CanShareWith(other PortUse) bool {
	return u.protocol != "" && other.protocol != "" && u.protocol != other.protocol && u.closedFor == other.closedFor
}

// ReservedPortUse returns the protocol and access rule (PortUse) of a reserved port in the newest generation of its system.
func (s *State) ReservedPortUse(port Reservation) PortUse {
	if s.Version < sixthRelease || port.Resource != "ports" || port.Scope != PortFixed {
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
	if s.Version < sixthRelease || a.System == b.System && a.Service == b.Service {
		return false
	}
	return a.PortUse(a.PublishedAt(number), nil).CanShareWith(b.PortUse(b.PublishedAt(number), nil))
}

// canShareReservedPortNumber reports whether the new reservation r can use holder's port number with the other protocol. A generation may change the
// protocols of its own system's ports, so the proposer checks conflicts within one system.
func canShareReservedPortNumber(s *State, r, holder Reservation) bool {
	if s.Version < sixthRelease || r.Protocol == "" || r.Protocol == holder.Protocol || holder.Scope != PortFixed {
		return false
	}
	held := s.ReservedPortUse(holder).protocol
	return r.System == holder.System || held != "" && held != r.Protocol
}

func (r Reservation) portNumberIndexKey() string {
	if r.Protocol == "" {
		return r.NumberKey()
	}
	return r.NumberKey() + "/" + string(r.Protocol)
}
