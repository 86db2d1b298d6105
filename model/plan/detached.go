package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// As under Docker, removing the services of some Compose files leaves the containers of other files running, even if they depend on a removed service.
// Such a container is detached: it loses the dependency, but keeps its key, so it restarts neither then nor when the dependency returns.
// Neither does a container of a Compose project restart for an edit of its depends_on.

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
	return s.HasImage() && on != nil && on.Type != types.Volume && networkOwnerOf(s) != name
}

// keyDespiteDependencies returns the key of the deployed container that differs from r only in dependencies that it can gain or lose while it runs, or "".
func (c *composer) keyDespiteDependencies(r state.InstanceSpec) string {
	s := c.named[r.Service]
	mayDetach := c.in.Model.FollowsDocker(s) || slices.Contains(c.detached, r.Service)
	if !mayDetach && r.Spec.Launch.Mounts == "" {
		return ""
	}
	idBeside := func(x, other state.InstanceSpec) string {
		if x = c.withSharedHostPathsOnly(x, other); mayDetach {
			x.DependsOn, x.Follows = c.dependenciesThatRestart(s, x, other), nil
		}
		return instanceID(x)
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		if !old.Obsolete && old.Index == r.Index && idBeside(old.InstanceSpec, r) == idBeside(r, old.InstanceSpec) {
			return old.Key
		}
	}
	return ""
}

// dependenciesThatRestart returns the part of r's dependencies that other must share, if one container is to be both.
func (c *composer) dependenciesThatRestart(s *config.Service, r, other state.InstanceSpec) (entries []string) {
	r.Follows = query.Intersect(r.Follows, other.Follows)
	for i, fixed := range r.FixedDependencies() {
		name := dependencyName(c.in.State, r.DependsOn[i])
		shared := slices.IndexFunc(other.DependsOn, func(on string) bool { return dependencyName(c.in.State, on) == name })
		if shared >= 0 && !strings.Contains(other.DependsOn[shared], "#") { // a dependency that gains or loses an anonymous volume has no other data for that
			fixed, _, _ = strings.Cut(fixed, "#")
		}
		if name == "" || shared >= 0 || c.in.Model.Service(name) != nil && !c.mayRunWithout(s, name) {
			entries = append(entries, fixed)
		}
	}
	return entries
}

// dependencyName returns the service of an entry of DependsOn, or "" for the key of an instance that is not deployed yet.
func dependencyName(st *state.State, on string) string {
	return query.DependencyService(on, st.Specs.Ref(on))
}

// dropLaterDependencies takes from the containers of an earlier generation the dependencies that they have gained since, without a restart.
func dropLaterDependencies(st *state.State, m *config.Model, instances []state.InstanceSpec) {
	for i, r := range instances {
		s := m.Service(r.Service)
		if !m.FollowsDocker(s) {
			continue
		}
		wanted := slices.Collect(maps.Values(s.DependsOn))
		isLater := func(name string) bool {
			if on := m.Service(name); on != nil {
				return (on.Type == types.Process || on.Type == types.Job) && !slices.Contains(wanted, name)
			}
			return name != "" && !slices.ContainsFunc(instances, func(o state.InstanceSpec) bool { return o.Service == name })
		}
		instances[i].DependsOn = slices.DeleteFunc(slices.Clone(r.DependsOn), func(on string) bool { return isLater(dependencyName(st, on)) })
		instances[i].Follows = slices.DeleteFunc(slices.Clone(r.Follows), isLater)
	}
}
