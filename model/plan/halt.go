package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// asked is a placeholder for InstanceSpec.Halted. Apply stores the operator's name instead.
const asked = "request"

// halted returns the value of Halted for r; "" if r should run. An instance stays halted if it is unchanged, or changes only
// in an adaptation or in the deployment of other services. A service that was stopped and then removed returns stopped in a rollback.
func (c *composer) halted(r state.InstanceSpec) string {
	if r.IsMirror() || r.Spec.HostPath != "" { // the data of stopped services stay readable, and mirrored
		return ""
	}
	if on, said := c.in.Halt[r.Service]; said {
		if on {
			return asked
		}
		return ""
	}
	if old := c.in.State.Instances.Ref(r.Key); old != nil && !old.Obsolete {
		return old.Halted
	}
	if c.in.NoStart && c.in.isAbout(r.Service) && c.in.Model.Service(r.Service).HasImage() && !c.continuesRunningContainer(r) {
		return asked
	}
	if by := query.StoppedBy(c.in.State, r.System, r.Service); by != "" && (c.in.Adapt || !c.in.isAbout(r.Service)) {
		return by
	}
	if c.in.RollsBack {
		_, isDeployed := query.WantedInstance(c.in.State, r.System, r.Service)
		if !isDeployed && slices.ContainsFunc(c.in.Prefer, func(old state.InstanceSpec) bool { return old.Service == r.Service && old.Halted != "" }) {
			return asked
		}
	}
	return ""
}

// wake clears Halted on the dependencies that running services need, and then knows which have finished. services must be in start order.
func (c *composer) wake(services []*config.Service) {
	for _, s := range slices.Backward(services) {
		c.setExits(s)
		runs := false
		for _, r := range c.instances[s.Name] {
			runs = runs || r.Halted == ""
		}
		if !runs {
			continue
		}
		for _, target := range c.in.neededBy(s) {
			for _, r := range c.instances[target] {
				r.Halted = ""
			}
		}
	}
}

// neededBy returns the dependencies without which s does not run. As under Docker, a container keeps running if it only connects to a stopped one.
func (in Compose) neededBy(s *config.Service) []string {
	return slices.DeleteFunc(dependenciesOf(s), func(name string) bool {
		return in.Model.FollowsDocker(s) && in.Model.FollowsDocker(in.Model.Service(name)) && networkOwnerOf(s) != name
	})
}

func dependenciesOf(s *config.Service) []string { return slices.Collect(maps.Values(s.DependsOn)) }

// dependents returns the given services and all that depend on them, directly or not, in name order.
func dependents(m *config.Model, services []string) []string {
	return withDependents(m, services, func(s *config.Service) []string { return slices.Concat(dependenciesOf(s), s.HostPaths) })
}

// withDependents is dependents for those dependencies of a service that counted returns.
func withDependents(m *config.Model, services []string, counted func(*config.Service) []string) []string {
	users := map[string][]string{}
	for _, s := range m.Services {
		for _, target := range counted(s) {
			users[target] = append(users[target], s.Name)
		}
	}
	return reachable(services, func(name string) []string { return users[name] })
}

// reachable returns the given names and all to which next leads from them, sorted.
func reachable(names []string, next func(string) []string) []string {
	found := map[string]bool{}
	for todo := slices.Clone(names); len(todo) > 0; todo = todo[1:] {
		if !found[todo[0]] {
			found[todo[0]] = true
			todo = append(todo, next(todo[0])...)
		}
	}
	return state.SortedKeys(found)
}

// Halting returns the plan that stops services of the newest intent together with those that need them, or starts some
// together with their dependencies.
func Halting(parse config.Parser, s *state.State, in state.Intent, services []string, on bool) (diff.Plan, config.Diagnostics) {
	return replan(parse, s, in, func(c *Compose) {
		all := withDependents(c.Model, services, c.neededBy)
		if !on {
			all = reachable(services, c.startedWith)
		}
		c.Halt = map[string]bool{}
		for _, name := range all {
			c.Halt[name] = on
		}
		*c = c.runningFinishedAgain()
	})
}

// startedWith returns the dependencies and jobs that a start of a Compose service includes. For other services, wake finds them.
func (in Compose) startedWith(name string) []string {
	if s := in.Model.Service(name); in.Model.FollowsDocker(s) {
		return append(dependenciesOf(s), s.ActivatesAfter...)
	}
	return nil
}
