package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// StatesBehind returns the instances with managed state that r can change through other programs: the data of the images that
// it depends on, such as a database's, and what those reach in turn, as a connection pool does.
func StatesBehind(s *state.State, r state.InstanceSpec) (states []state.InstanceSpec) {
	seen := map[string]bool{r.Service: true}
	for users := []state.InstanceSpec{r}; len(users) > 0; users = users[1:] {
		user := users[0]
		for _, on := range user.DependsOn {
			d, ok := wantedOf(s, r.System, dependedOn(on, s.Specs.Ref(on)))
			if !ok || seen[d.Service] || onlyReads(user, d) {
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

func onlyReads(user, used state.InstanceSpec) bool {
	return used.Spec.Type == types.Volume && !slices.Contains(user.Spec.Launch.Writes(), used.Service)
}

// wantedOf returns an instance that a service has in the newest generation.
func wantedOf(s *state.State, system, service string) (state.InstanceSpec, bool) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete {
			return r.InstanceSpec, true
		}
	}
	return state.InstanceSpec{}, false
}

// reachesData reports whether r can change data that outlast it.
func reachesData(s *state.State, r state.InstanceSpec) bool {
	hasData := func(r state.InstanceSpec) bool { return r.Managed || len(r.Spec.Launch.Writes()) > 0 }
	return hasData(r) || len(StatesBehind(s, r)) > 0 || slices.ContainsFunc(r.DependsOn, func(on string) bool {
		d, _ := s.Dependency(on)
		return hasData(d.InstanceSpec) && !onlyReads(r, d.InstanceSpec)
	})
}
