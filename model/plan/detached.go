package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// As under Docker, removing the services of some Compose files leaves the containers of other files running, even if they depend on a removed service.
// Such a container is detached: it loses the dependency, but keeps its key, so it restarts neither then nor when the dependency returns.

// withoutUndeployedDependencies returns s without its dependencies on excluded services. It reports an error for those that s cannot do without.
func (c *composer) withoutUndeployedDependencies(s *config.Service) *config.Service {
	detached := s
	for _, alias := range state.SortedKeys(s.DependsOn) {
		name := s.DependsOn[alias]
		switch {
		case !slices.Contains(c.in.Excluded, name):
		case slices.Contains(c.in.Needed, name) || !c.mayRunWithout(s, name):
			c.fail(s.Range, fmt.Sprintf("service %q depends on %q, which would be undeployed", s.Name, name), fmt.Sprintf("Undeploy %q as well.", s.Name))
		default:
			detached = new(*detached)
			detached.DependsOn = maps.Clone(detached.DependsOn)
			delete(detached.DependsOn, alias)
			c.detached = append(c.detached, s.Name)
		}
	}
	return detached
}

// mayRunWithout reports whether s only starts after a dependency and connects to it, and so needs neither its files nor its network.
func (c *composer) mayRunWithout(s *config.Service, name string) bool {
	on := c.in.Model.Service(name)
	return c.in.State.IsUpgraded() && s.HasImage() && on != nil && on.Type != types.Volume && networkOwnerOf(s) != name
}

// keyOfDetachedInstance returns the key of the deployed instance that differs from the detached instance r only in its dependencies, or "".
func (c *composer) keyOfDetachedInstance(r state.InstanceSpec) string {
	if !slices.Contains(c.detached, r.Service) {
		return ""
	}
	idAlone := func(x state.InstanceSpec) string {
		x.DependsOn, x.Follows = nil, nil
		return instanceID(x)
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		if !old.Obsolete && idAlone(old.InstanceSpec) == idAlone(r) {
			return old.Key
		}
	}
	return ""
}
