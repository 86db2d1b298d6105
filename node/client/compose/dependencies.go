package compose

import (
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// dependencyAttributes are the attributes that writeDependencies writes. Each is a list of services.
var dependencyAttributes = []string{"depends_on", "start_if_unready", "restart_with"}

// WithRestartingDependents adds to services the enabled ones that depend on them with restart: true, directly or not. All names are the model's.
// As in Docker, naming a service enables its profiles.
func (p *Project) WithRestartingDependents(services []string) []string {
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

// Start is what docker compose start does with the containers that exist. All names are the model's.
type Start struct {
	Services []string // those that have a container and can start, with their dependencies
	// Blocked is a service that waits for the health or the end of Missing, which has no container. Both are empty if all services can start.
	Blocked, Missing string
}

// PlanStart follows the dependencies in the files, from the named services or else from all enabled ones.
func (p *Project) PlanStart(named, withContainers []string) (plan Start) {
	declared := map[string]types.ServiceConfig{}
	for _, s := range append(slices.Collect(maps.Values(p.spec.AllServices())), p.scaledToZero...) {
		declared[toValidModelName(s.Name)] = s
	}
	canStart := map[string]bool{}
	var visit func(name string) bool
	visit = func(name string) bool {
		if can, isKnown := canStart[name]; isKnown {
			return can
		}
		canStart[name] = true
		for _, written := range state.SortedKeys(declared[name].DependsOn) {
			how, on := declared[name].DependsOn[written], toValidModelName(written)
			if !how.Required && !p.Enables(on) {
				continue
			}
			isAwaited := how.Required && how.Condition != types.ServiceConditionStarted && !slices.Contains(p.withoutReplicas, on)
			if !visit(on) {
				canStart[name] = false
			} else if isAwaited && !slices.Contains(withContainers, on) {
				canStart[name], plan.Blocked, plan.Missing = false, name, on
			}
		}
		if canStart[name] && slices.Contains(withContainers, name) {
			plan.Services = append(plan.Services, name)
		}
		return canStart[name]
	}
	if len(named) == 0 {
		named = slices.Sorted(slices.Values(p.EnabledServices()))
	}
	for _, name := range named {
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
