package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// avoidRelayedPorts makes service group i, if it needs a new node, prefer nodes whose ports do not still forward to a service that moved away.
func (l *layout) avoidRelayedPorts(i int) {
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
		case slices.ContainsFunc(l.services, hasData): // Prefer nodes with the system's data, so that the application stays together.
			nearData = append(nearData, k)
		default:
			free = append(free, k)
		}
	}
	if anyRelayed {
		it.Previous = slices.Concat(it.Previous, nearData, free)
	}
}

// portsInUse reports whether a node relays any of the services' fixed port numbers to another service, and whether any of the numbers is reserved
// there.
func (c *composer) portsInUse(services []*config.Service, node string) (relayed, reserved bool) {
	for _, s := range services {
		for _, port := range s.Ports {
			if port.Assign != state.PortFixed {
				continue
			}
			former, ok := diff.FormerPortAt(c.in.State, node, port.Number)
			relayed = relayed || ok && (former.System != c.in.System || former.Service != s.Name)
			reserved = reserved || len(c.in.State.NumberHolders("ports", port.Number, node)) > 0
		}
	}
	return relayed, reserved
}

// RelayedPort returns the reservation with the given key of a shared port, or of a port that relays to a service which has moved away.
func RelayedPort(s *state.State, key string) (state.Reservation, bool) {
	if r, ok := s.Reservations.Get(key); ok {
		return r, true
	}
	for _, p := range diff.FormerPorts(s, "") {
		if p.Key() == key {
			return p.Reservation, true
		}
	}
	return state.Reservation{}, false
}
