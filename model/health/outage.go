package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Outage is what the problems of a system mean for it as a whole.
type Outage struct {
	// Services are those that serve nobody, or commit nothing, in name order.
	Services []string
	// Down says that the system does not do its work. Impaired says that it has a critical problem.
	Down, Impaired bool
}

// OutageOf judges a system by a result of Problems. It is down without data that one of its services depends on, or if
// none of the services that it exists for works. A system that has never settled has no outage: it is still on its way.
func OutageOf(s *state.State, system string, problems []Problem) (o Outage) {
	if s.Systems.At(system).Settled == 0 {
		return o
	}
	for _, p := range problems {
		unsure := p.Cause != nil && p.Cause.Code == NodeUnreachable // it may be the observer that is cut off
		if p.System != system || p.Severity != Critical || unsure {
			continue
		}
		if o.Impaired = true; slices.Contains(serviceOut, p.Code) {
			o.Services = append(o.Services, p.Service)
		}
	}
	slices.Sort(o.Services)
	if o.Services = slices.Compact(o.Services); len(o.Services) == 0 {
		return o
	}
	u := usesOf(s, system, o.Services)
	lacksData := slices.ContainsFunc(o.Services, func(service string) bool { return u.needed[service] && hasData(s, system, service) })
	o.Down = lacksData || !slices.ContainsFunc(u.purposes(s.Systems.At(system)), u.works)
	return o
}

func hasData(s *state.State, system, service string) bool {
	for range s.Custody.Prefix(state.CustodyKey(system, service, "")) {
		return true
	}
	return false
}

// uses has the dependencies among the services of a system that are meant to run.
type uses struct {
	needs   map[string][]string // by service
	needed  map[string]bool
	working map[string]bool // the answers of works
}

func usesOf(s *state.State, system string, out []string) uses {
	u := uses{needs: map[string][]string{}, needed: map[string]bool{}, working: map[string]bool{}}
	for _, service := range out {
		u.needs[service], u.working[service] = nil, false
	}
	for r := range s.SystemRefs(system) {
		// A successor that still waits takes nothing from the instance that serves.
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

// purposes returns the services that a system exists for: the published ones, or else those that no other needs.
func (u uses) purposes(sys state.System) []string {
	if services := published(sys.Ingresses()...); len(services) > 0 {
		return services
	}
	return slices.DeleteFunc(state.SortedKeys(u.needs), func(service string) bool { return u.needed[service] })
}

// works reports whether neither a service nor anything that it needs is out.
func (u uses) works(service string) bool {
	if _, known := u.working[service]; !known {
		u.working[service] = true // two generations together may have a cycle
		u.working[service] = !slices.ContainsFunc(u.needs[service], func(other string) bool { return !u.works(other) })
	}
	return u.working[service]
}
