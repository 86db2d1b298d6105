package query

import "github.com/isonomia-mesh/isonomia/model/state"

// WantedInstance returns one instance of a service in the newest generation, if the service has any.
func WantedInstance(s *state.State, system, service string) (state.InstanceSpec, bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete {
			return r.InstanceSpec, true
		}
	}
	return state.InstanceSpec{}, false
}
