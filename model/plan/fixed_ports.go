package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// In a user's deployment, two services with the same fixed port on one node are an error for the user to fix. In an automatic repair, that error
// would block all other services, so placement avoids such nodes.

// fixedPortsForPlacement returns the fixed port numbers of a service that placement must keep free of conflicts.
func (c *composer) fixedPortsForPlacement(s *config.Service) []int {
	if !c.in.Adapt && !c.hasInstanceOnDownNode(s) {
		return nil
	}
	return fixedPorts(s)
}

func fixedPorts(s *config.Service) (numbers []int) {
	for _, p := range s.Ports {
		if p.Assign == state.PortFixed {
			numbers = append(numbers, p.Number)
		}
	}
	return numbers
}

func (c *composer) hasInstanceOnDownNode(s *config.Service) bool {
	for _, id := range c.awaited {
		if c.currentInstance(s.Name, id) != nil {
			return true
		}
	}
	return false
}

// portConflict says who holds one of a service's fixed ports on a node where the service does not run yet. It returns "" without a conflict.
func (c *composer) portConflict(s *config.Service, id string) string {
	if slices.Contains(c.previous[s.Name], id) {
		return ""
	}
	return c.describePortHolder(s, c.fixedPortsForPlacement(s), id)
}

// describePortHolder says which other service or ingress has one of these port numbers on a node, or returns "".
func (c *composer) describePortHolder(s *config.Service, numbers []int, id string) string {
	for _, n := range numbers {
		if by, taken := state.IngressAt(c.in.State, c.in.System, c.ingresses, state.Reservation{Resource: "ports", Number: n, Node: id}); taken {
			return fmt.Sprintf("the service's port %d is taken by ingress %s", n, by.Ingress)
		}
		for _, r := range c.in.State.NumberHolders("ports", n, id) {
			if isOther := r.System != c.in.System || r.Service != s.Name; isOther && !c.canSharePortNumber(c.fixedPortReservation(s, n), r) {
				return fmt.Sprintf("the service's port %d is taken by %s", n, holder(r))
			}
		}
	}
	return ""
}

// addPortConflictRules keeps services with the same fixed port on different nodes, because both may be placed in the same run.
func (l *layout) addPortConflictRules() {
	users := map[int][]*config.Service{} // the services that use each port number
	for _, s := range l.services {
		i := l.unitOf[s.Name]
		for _, n := range l.fixedPortsForPlacement(s) {
			for _, other := range users[n] {
				if !l.canSharePortNumber(l.fixedPortReservation(s, n), l.fixedPortReservation(other, n)) {
					l.problem.Apart = append(l.problem.Apart, placement.Apart{A: i, B: l.unitOf[other.Name]})
				}
			}
			users[n] = append(users[n], s)
		}
	}
}
