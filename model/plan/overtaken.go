package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// AlteredServices returns the services that a plan changes. One that only runs again as it is, such as a migration that every up runs, does not count.
func AlteredServices(s *state.State, p diff.Plan) (services []string) {
	isNew := map[string]bool{}
	for _, added := range p.Added {
		isSame := func(r state.Instance) bool { return !r.Obsolete && query.SameProgram(r.InstanceSpec, added) }
		isNew[added.Service] = isNew[added.Service] || !slices.ContainsFunc(s.ServiceInstances(p.System, added.Service), isSame)
	}
	for _, c := range p.Changes {
		if runsAgain := c.Action == diff.ActRestart || c.Action == diff.ActRetry; !runsAgain || isNew[c.Service] {
			services = append(services, c.Service)
		}
	}
	return slices.Compact(services)
}

// Overtaker returns an accepted request that began after r, and whose result the plan of r would undo. It is for a request whose files or secrets
// differ from the deployed ones. Requests about different services do not overtake each other, even if those have dependencies in common.
func Overtaker(s *state.State, r state.Request, p diff.Plan) (state.Request, bool) {
	for _, later := range slices.Backward(s.Requests.At(p.System).Latest) {
		if !r.Stamp.Before(later.Stamp) {
			continue
		}
		if later.Covers(r) || r.Covers(later) && len(p.IngressChanges) > 0 || slices.ContainsFunc(AlteredServices(s, p), later.IsAbout) {
			return later, true
		}
	}
	return state.Request{}, false
}
