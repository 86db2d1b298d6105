package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// FormerPort is a published port on a node that its service has left, or is leaving or returning to. The node relays it.
type FormerPort struct {
	// Reservation is the one that the service had there. The number is no longer reserved, so it holds up no deployment or repair.
	state.Reservation
	// Publish says where the node answers other machines.
	Publish state.Publication
}

// ownMachineOnly admits no other machine.
const ownMachineOnly state.Publication = "127.0.0.1/tcp 127.0.0.1/udp"

// FormerPorts returns those of a node, or of all nodes for "".
func FormerPorts(s *state.State, node string) (all []FormerPort) {
	for _, known := range s.KnownPorts.All() {
		if node != "" && known.Node != node {
			continue
		}
		if p, ok := FormerPortAt(s, known.Node, known.Number); ok {
			all = append(all, p)
		}
	}
	return all
}

// FormerPortAt returns the one with a number on a node, if there is one.
func FormerPortAt(s *state.State, node string, number int) (FormerPort, bool) {
	known, ok := s.KnownPorts.Get(state.NumberKey("ports", number, node))
	if !ok || !s.IsMember(node) {
		return FormerPort{}, false
	}
	r := publisherElsewhere(s, known)
	if r == nil {
		return FormerPort{}, false
	}
	name := r.PublishedAt(number)
	p := FormerPort{
		Reservation: state.Reservation{System: r.System, Service: r.Service, Name: name, Resource: "ports", Scope: state.PortFixed, Node: node, Number: number},
		Publish:     r.Publication(name),
	}
	if !mayAnswerOn(s.Nodes.At(node), p.Publish) || isWantedByOther(s, p.Reservation) {
		return FormerPort{}, false
	}
	host, err := netip.ParseAddr(s.ListenHost(node))
	switch {
	case known.Closed || r.Closes(name):
		p.Publish = ownMachineOnly
	case r.IsImageServer() && err == nil: // it has listened nowhere else
		p.Publish = state.Publication(host.String() + "/tcp")
	}
	return p, true
}

// publisherElsewhere returns an instance that has a port on another node, preferably one that answers; nil if there is none.
func publisherElsewhere(s *state.State, p state.KnownPort) (found *state.Instance) {
	for _, r := range s.ServiceInstances(p.System, p.Service) {
		switch {
		case r.Node == p.Node || r.PublishedAt(p.Number) == "":
		case r.Answers():
			return &r
		case !r.Obsolete || found == nil && r.Phase.Alive():
			found = &r
		}
	}
	return found
}

// mayAnswerOn is false for a port that is published only at the addresses of other machines.
func mayAnswerOn(n state.Node, p state.Publication) bool {
	return p == "" || slices.ContainsFunc(p.Endpoints(), func(e state.Endpoint) bool {
		return !e.Address.IsGlobalUnicast() || e.Address.String() == n.Host
	})
}

// isWantedByOther reports whether another service or an ingress has the number of a port on its node.
func isWantedByOther(s *state.State, port state.Reservation) bool {
	isOther := func(system, service string) bool { return system != port.System || service != port.Service }
	for r := range s.PortHolders(port.Node, port.Number) {
		if isOther(r.System, r.Service) {
			return true
		}
	}
	_, byIngress := state.IngressAt(s, "", nil, port)
	return byIngress || slices.ContainsFunc(s.NumberHolders("ports", port.Number, port.Node), func(r state.Reservation) bool { return isOther(r.System, r.Service) })
}

// spareFormerPorts has a unit that needs a new node prefer those where it takes no other service's former port.
func (l *layout) spareFormerPorts(i int) {
	s := l.in.State
	it := &l.problem.Items[i]
	isAllowed := func(k int) bool { return slices.Contains(it.Allowed, k) }
	if s.KnownPorts.Len() == 0 || it.Everywhere || len(it.Fixed) > 0 || slices.ContainsFunc(it.Previous, isAllowed) {
		return
	}
	var nearData, free []int
	anyRelayed := false
	for _, k := range it.Allowed {
		relayed, reserved := l.portsInUse(l.units[i].services, l.nodes[k])
		anyRelayed = anyRelayed || relayed
		hasData := func(other *config.Service) bool { return l.in.home(other) == l.nodes[k] }
		switch {
		case relayed || reserved:
		case slices.ContainsFunc(l.services, hasData): // the application stays together
			nearData = append(nearData, k)
		default:
			free = append(free, k)
		}
	}
	if anyRelayed {
		it.Previous = slices.Concat(it.Previous, nearData, free)
	}
}

// portsInUse reports whether a node relays one of the services' fixed numbers for another service, and whether it has reserved one.
func (c *composer) portsInUse(services []*config.Service, node string) (relayed, reserved bool) {
	for _, s := range services {
		for _, port := range s.Ports {
			if port.Assign != state.PortFixed {
				continue
			}
			former, ok := FormerPortAt(c.in.State, node, port.Number)
			relayed = relayed || ok && (former.System != c.in.System || former.Service != s.Name)
			reserved = reserved || len(c.in.State.NumberHolders("ports", port.Number, node)) > 0
		}
	}
	return relayed, reserved
}

// tellRelays names the published ports that stay open on a node although the plan releases them there.
func (p *Plan) tellRelays(s *state.State, wanted specs) (warnings []string) {
	if s.Version < state.ApplicationVersion || len(p.Release) == 0 {
		return nil
	}
	instances := SortedValues(wanted)
	byNode := map[string][]string{}
	for _, left := range p.Release {
		isReserved := func(r state.Reservation) bool { return r.NumberKey() == left.NumberKey() }
		staysWithOther := len(s.NumberHolders("ports", left.Number, left.Node)) > 1
		if left.Scope != state.PortFixed || !s.IsMember(left.Node) || staysWithOther || slices.ContainsFunc(p.Reserve, isReserved) {
			continue
		}
		goesOn := func(r *state.InstanceSpec) bool {
			name := r.PublishedAt(left.Number)
			return r.Service == left.Service && name != "" && mayAnswerOn(s.Nodes.At(left.Node), r.Publication(name))
		}
		if node := s.NodeName(left.Node); slices.ContainsFunc(instances, goesOn) {
			byNode[node] = append(byNode[node], fmt.Sprintf("%d to %s", left.Number, left.Service))
		}
	}
	for _, node := range state.SortedKeys(byNode) {
		warnings = append(warnings, fmt.Sprintf("node %s keeps these published ports open, and while it is up it relays their connections to the service's new node: %s", node, shortList(byNode[node])))
	}
	return warnings
}

// takenPort is a former port that a plan gives to another service or to an ingress.
type takenPort struct {
	FormerPort
	taker string
}

func (p *Plan) takenFormerPorts(s *state.State) (all []takenPort) {
	for _, former := range FormerPorts(s, "") {
		taker := ""
		if by, taken := state.IngressAt(s, p.System, p.Ingresses, former.Reservation); taken {
			taker = "ingress " + by.Ingress
		}
		for _, r := range p.Reserve {
			isOther := r.System != former.System || r.Service != former.Service
			if isOther && r.NumberKey() == former.NumberKey() {
				taker = r.Service
			}
		}
		if taker != "" {
			all = append(all, takenPort{former, taker})
		}
	}
	return all
}

// tellFormerPorts warns of the former ports that a plan gives to another service or to an ingress.
func (p *Plan) tellFormerPorts(s *state.State) (warnings []string) {
	for _, former := range p.takenFormerPorts(s) {
		warnings = append(warnings, fmt.Sprintf("port %d on %s still forwards to %s of system %s, which used to run on that node, and will lead to %s instead; to keep the forwarding, choose another port number or node",
			former.Number, s.NodeName(former.Node), former.Service, former.System, former.taker))
	}
	return warnings
}

// RelayedPort returns the reservation of a shared or former port by its key.
func RelayedPort(s *state.State, key string) (state.Reservation, bool) {
	if r, ok := s.Reservations.Get(key); ok {
		return r, true
	}
	for _, p := range FormerPorts(s, "") {
		if p.Key() == key {
			return p.Reservation, true
		}
	}
	return state.Reservation{}, false
}
