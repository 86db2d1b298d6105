package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// In a deployment, two services with one fixed port on one node are an error that the operator mends. In an adaptation
// that error would hold up the repair of all other services, so placement avoids such nodes.

// portsToPlace returns the fixed port numbers of a service that placement must respect.
func (c *composer) portsToPlace(s *config.Service) []int {
	if c.in.State.Version < 6 || !c.in.Adapt && !c.isLost(s) {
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

// isLost reports whether a service has an instance on a node that is down.
func (c *composer) isLost(s *config.Service) bool {
	for _, id := range c.awaited {
		if c.current(s.Name, id) != nil {
			return true
		}
	}
	return false
}

// portConflict names another service that holds one of the service's fixed ports on a node that would be new for it; "" = none.
func (c *composer) portConflict(s *config.Service, id string) string {
	if slices.Contains(c.previous[s.Name], id) {
		return ""
	}
	return c.takenPort(s, c.portsToPlace(s), id)
}

// takenPort says who else has one of these port numbers on a node; "" if nobody does.
func (c *composer) takenPort(s *config.Service, numbers []int, id string) string {
	for _, n := range numbers {
		if by, taken := state.IngressAt(c.in.State, c.in.System, c.ingresses, state.Reservation{Resource: "ports", Number: n, Node: id}); taken {
			return fmt.Sprintf("the service's port %d is taken by ingress %s", n, by.Ingress)
		}
		for _, r := range c.in.State.NumberHolders("ports", n, id) {
			if isOther := r.System != c.in.System || r.Service != s.Name; isOther && !c.canShareNumber(c.fixedPort(s, n), r) {
				return fmt.Sprintf("the service's port %d is taken by %s", n, holder(r))
			}
		}
	}
	return ""
}

// posePorts keeps units with the same fixed port apart, for they may look for a node at the same time.
func (l *layout) posePorts() {
	users := map[int][]*config.Service{} // by port
	for _, s := range l.services {
		i := l.unitOf[s.Name]
		for _, n := range l.portsToPlace(s) {
			for _, other := range users[n] {
				if !l.canShareNumber(l.fixedPort(s, n), l.fixedPort(other, n)) {
					l.problem.Apart = append(l.problem.Apart, placement.Apart{A: i, B: l.unitOf[other.Name]})
				}
			}
			users[n] = append(users[n], s)
		}
	}
}
