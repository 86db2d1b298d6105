package query

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// StatesBehind returns the instances with managed data that r can change indirectly: the data of the containers that r depends on, such as a
// database, and the data that those containers reach in turn, as through a connection pool.
func StatesBehind(s *state.State, r state.InstanceSpec) (states []state.InstanceSpec) {
	seen := map[string]bool{r.Service: true}
	for users := []state.InstanceSpec{r}; len(users) > 0; users = users[1:] {
		user := users[0]
		for _, on := range user.DependsOn {
			d, ok := WantedInstance(s, r.System, DependencyService(on, s.Specs.Ref(on)))
			if !ok || seen[d.Service] || MountsReadOnly(user, d) {
				continue
			}
			seen[d.Service] = true
			if d.Spec.Launch.Image {
				users = append(users, d)
			}
			isBehind := d.Spec.Launch.Image || user.Service != r.Service && (d.CopiesLive() || d.Spec.Type == types.Volume)
			if d.Managed && isBehind && Endangers(s, r, d) {
				states = append(states, d)
			}
		}
	}
	return states
}

// MountsReadOnly reports whether used is a volume to which the instance user does not write.
func MountsReadOnly(user, used state.InstanceSpec) bool {
	return used.Spec.Type == types.Volume && !user.WritesTo(used)
}

// WantedInstance returns one instance of a service in the newest generation, if the service has any.
func WantedInstance(s *state.State, system, service string) (state.InstanceSpec, bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete {
			return r.InstanceSpec, true
		}
	}
	return state.InstanceSpec{}, false
}
