package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Outage summarizes how a system's problems affect the system as a whole.
type Outage struct {
	// Services lists the services that are unavailable or cannot commit writes, sorted by name.
	Services []string
	// Down is true if the system as a whole does not work. Impaired is true if it has any critical problem.
	Down, Impaired bool
}

// OutageOf derives a system's Outage from the result of Problems. A system is down if a data service that others depend on is unavailable, or if none
// of its user-facing services works. A system that has never been deployed successfully has no outage.
func OutageOf(s *state.State, system string, problems []Problem) (o Outage) {
	if s.Systems.At(system).Settled == 0 {
		return o
	}
	for _, p := range problems {
		unsure := p.Cause != nil && p.Cause.Code == NodeUnreachable // the observing node may be the one that is disconnected, so a problem caused by an unreachable node is no outage
		if p.System != system || p.Severity != Critical || unsure {
			continue
		}
		if o.Impaired = true; slices.Contains(serviceOutageCodes, p.Code) {
			o.Services = append(o.Services, p.Service)
		}
	}
	slices.Sort(o.Services)
	if o.Services = slices.Compact(o.Services); len(o.Services) == 0 {
		return o
	}
	u := buildDependencyGraph(s, system, o.Services)
	lacksData := slices.ContainsFunc(o.Services, func(service string) bool { return u.needed[service] && hasData(s, system, service) })
	o.Down = lacksData || !slices.ContainsFunc(u.userFacingServices(s.Systems.At(system)), u.isWorking)
	return o
}

func hasData(s *state.State, system, service string) bool {
	for range s.Custody.Prefix(state.CustodyKey(system, service, "")) {
		return true
	}
	return false
}

// dependencyGraph holds the dependencies among those services of a system that should be running.
type dependencyGraph struct {
	needs   map[string][]string // each service's direct dependencies
	needed  map[string]bool
	working map[string]bool // caches the results of isWorking
}

func buildDependencyGraph(s *state.State, system string, out []string) dependencyGraph {
	u := dependencyGraph{needs: map[string][]string{}, needed: map[string]bool{}, working: map[string]bool{}}
	for _, service := range out {
		u.needs[service], u.working[service] = nil, false
	}
	for r := range s.SystemRefs(system) {
		// Skip a new version that has not started yet: its dependencies do not affect the instance that still serves.
		if r.Job || r.Halted != "" || !r.Answers() && !r.Serves() && !slices.Contains(out, r.Service) {
			continue
		}
		needs := dependencies(s, *r)
		u.needs[r.Service] = append(u.needs[r.Service], needs...)
		for _, service := range needs {
			u.needed[service] = true
		}
	}
	return u
}

// userFacingServices returns the system's published services or, if there are none, the services on which no other service depends.
func (u dependencyGraph) userFacingServices(sys state.System) []string {
	if services := backendServices(sys.Ingresses()...); len(services) > 0 {
		return services
	}
	return slices.DeleteFunc(state.SortedKeys(u.needs), func(service string) bool { return u.needed[service] })
}

// isWorking reports whether a service and all its direct and indirect dependencies are available.
func (u dependencyGraph) isWorking(service string) bool {
	if _, known := u.working[service]; !known {
		u.working[service] = true // stops the recursion: instances of two generations may form a cycle
		u.working[service] = !slices.ContainsFunc(u.needs[service], func(other string) bool { return !u.isWorking(other) })
	}
	return u.working[service]
}
