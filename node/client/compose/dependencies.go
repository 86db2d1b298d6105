package compose

import (
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// dependencyAttributes are the attributes that writeDependencies writes. Each is a list of services.
var dependencyAttributes = []string{"depends_on", "start_if_unready", "restart_with"}

// withRestartingDependents adds to services the enabled ones that depend on them with restart: true, directly or not. All names are the model's.
// As in Docker, naming a service enables its profiles.
func (p *Project) withRestartingDependents(services []string) []string {
	candidates := p.enabledServices()
	for _, named := range p.spec.DisabledServices {
		for _, other := range p.spec.DisabledServices {
			if slices.Contains(services, toValidModelName(named.Name)) && other.HasProfile(named.Profiles) {
				candidates = append(candidates, other)
			}
		}
	}
	all := slices.Clone(services)
	for i := 0; i < len(all); i++ {
		for _, s := range candidates {
			for on, how := range s.DependsOn {
				if name := toValidModelName(s.Name); how.Restart && toValidModelName(on) == all[i] && !slices.Contains(all, name) {
					all = append(all, name)
				}
			}
		}
	}
	return all
}

// Start is what docker compose start or restart does with the containers that exist. All names are the model's.
type Start struct {
	Services []string // those that have a container and can start
	// Blocked is a service that waits for the health or the end of Missing, which has no container. Both are empty if all services can start.
	Blocked, Missing string
}

// PlanStart follows the dependencies in the files, from the named services or else from all enabled ones.
func (p *Project) PlanStart(named, withContainers []string) Start {
	return p.planInOrder(p.namedOrEnabled(named), withContainers, func(on string, how types.ServiceDependency) bool { return how.Required || p.Enables(on) })
}

// PlanRestart is like PlanStart, but adds no dependencies. It adds the dependents with restart: true, unless noDeps is set.
func (p *Project) PlanRestart(named, withContainers []string, noDeps bool) Start {
	services := p.namedOrEnabled(named)
	if !noDeps {
		services = p.withRestartingDependents(services)
	}
	return p.planInOrder(services, withContainers, func(on string, how types.ServiceDependency) bool { return how.Restart && slices.Contains(services, on) })
}

func (p *Project) namedOrEnabled(named []string) []string {
	if len(named) > 0 {
		return named
	}
	return slices.Sorted(slices.Values(p.EnabledServices()))
}

// declaredServices returns the services of all profiles, also those without replicas, by their names in the model.
func (p *Project) declaredServices() map[string]types.ServiceConfig {
	declared := map[string]types.ServiceConfig{}
	for _, s := range append(slices.Collect(maps.Values(p.spec.AllServices())), p.scaledToZero...) {
		declared[toValidModelName(s.Name)] = s
	}
	return declared
}

// planInOrder starts services after those of their dependencies for which counts is true.
func (p *Project) planInOrder(services, withContainers []string, counts func(on string, how types.ServiceDependency) bool) (plan Start) {
	declared, canStart := p.declaredServices(), map[string]bool{}
	var visit func(name string) bool
	visit = func(name string) bool {
		if can, isKnown := canStart[name]; isKnown {
			return can
		}
		canStart[name] = true
		for _, written := range state.SortedKeys(declared[name].DependsOn) {
			how, on := declared[name].DependsOn[written], toValidModelName(written)
			isAwaited := how.Required && how.Condition != types.ServiceConditionStarted && !slices.Contains(p.withoutReplicas, on)
			switch {
			case !counts(on, how):
			case !visit(on):
				canStart[name] = false
			case isAwaited && !slices.Contains(withContainers, on):
				canStart[name], plan.Blocked, plan.Missing = false, name, on
			}
		}
		if canStart[name] && slices.Contains(withContainers, name) {
			plan.Services = append(plan.Services, name)
		}
		return canStart[name]
	}
	for _, name := range services {
		visit(name)
	}
	return plan
}

// writeDependencies translates depends_on. Docker does not wait for a dependency to be healthy unless a condition says so, and some projects have a
// dependency that becomes healthy only after its dependent has started.
func (t *translator) writeDependencies(s *service) {
	var names, plain, restarting []string
	for _, name := range state.SortedKeys(s.DependsOn) {
		other := t.byName[name]
		if other == nil { // the dependency is optional, or has zero replicas
			continue
		}
		names = append(names, other.name)
		if s.DependsOn[name].Restart {
			restarting = append(restarting, other.name)
		}
		if s.DependsOn[name].Condition != types.ServiceConditionHealthy && !other.isJob {
			plain = append(plain, other.name)
		}
	}
	t.writeAttributeIfNonZero(s.at.withKeys("depends_on"), "depends_on", names)
	t.writeAttributeIfNonZero(s.at.withKeys("depends_on"), "start_if_unready", plain)
	t.writeAttributeIfNonZero(s.at.withKeys("depends_on"), "restart_with", restarting)
}
