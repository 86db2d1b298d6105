package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Wanted holds the instances that a system's model asks for. State does not have them all, because a repair omits instances that fit on no node. The
// zero value asks for exactly the instances in State.
type Wanted struct {
	instances map[string]int      // number of instances, by service
	needs     map[string][]string // for each service, the services whose addresses it needs
	unplaced  map[string]string   // why services fit on no node (plan.Unplaced); nil if all are placed
	equipment []inventory.Equipment
}

// DependsOnNodes reports whether w includes reasons why services fit on no node. Those reasons can change without a new generation.
func (w Wanted) DependsOnNodes() bool { return w.unplaced != nil }

// WantedBy parses the model of a system's newest deployment, and returns what it asks for. The result can be cached until the system's generation
// changes, unless DependsOnNodes is true.
func WantedBy(parse config.Parser, s *state.State, system string) Wanted {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	m, diags := plan.StoredModel(parse, s, in)
	if diags.HasErrors() {
		return Wanted{} // an automatic repair also needs the model, so none can have dropped instances, and State still has them all
	}
	w := Wanted{instances: map[string]int{}, needs: map[string][]string{}, equipment: inventory.EquipmentForFailover(m, in.Excluded)}
	if g, _ := s.Generation(system, sys.Generation); g.Kind == state.KindDeploy {
		return w // a deployment is refused unless all instances fit, so State has them all
	}
	for _, service := range m.Services {
		onlyUsed := service.Type == types.Package && !service.All && service.Instances == 0 // a package that other services only use is placed wherever they run
		followsItsWriters := service.HostPath != ""
		if onlyUsed || followsItsWriters || service.Type == types.Job || slices.Contains(in.Excluded, service.Name) {
			continue
		}
		w.instances[service.Name] = cmp.Or(in.Scaled[service.Name], service.Instances, 1)
		w.needs[service.Name] = slices.Concat(slices.Sorted(maps.Values(service.DependsOn)), slices.Sorted(maps.Values(service.ConnectsTo)))
		if w.unplaced == nil && !isServicePlaced(s, system, service.Name) {
			w.unplaced = plan.Unplaced(parse, s, system)
		}
	}
	return w
}

func isServicePlaced(s *state.State, system, service string) bool {
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete })
}
