package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Wanted is what a system's model asks for. State cannot tell: a repair leaves out the instances that fit nowhere.
// The zero value asks for just the instances that State has.
type Wanted struct {
	instances map[string]int      // by service
	needs     map[string][]string // by service: the services whose addresses it needs
	unplaced  map[string]string   // see plan.Unplaced; nil if each service has an instance
	equipment []plan.Equipment
}

// DependsOnNodes reports whether w says why services have no node. That may change within a generation.
func (w Wanted) DependsOnNodes() bool { return w.unplaced != nil }

// WantedBy returns what the newest intent of a system asks for. It parses the model. The result holds for as long as
// the system's generation does, unless it DependsOnNodes.
func WantedBy(parse config.Parser, s *state.State, system string) Wanted {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	m, diags := plan.StoredModel(parse, s, in)
	if diags.HasErrors() {
		return Wanted{} // then no repair can have changed the instances
	}
	w := Wanted{instances: map[string]int{}, needs: map[string][]string{}, equipment: plan.EquipmentForFailover(m, in.Excluded)}
	if g, _ := s.Generation(system, sys.Generation); g.Kind == state.KindDeploy {
		return w // a deploy is refused unless everything fits
	}
	for _, service := range m.Services {
		onlyUsed := service.Type == types.Package && !service.All && service.Instances == 0 // it goes where its users are
		if onlyUsed || service.Type == types.Job || slices.Contains(in.Excluded, service.Name) {
			continue
		}
		w.instances[service.Name] = cmp.Or(in.Scaled[service.Name], service.Instances, 1)
		w.needs[service.Name] = slices.Concat(slices.Sorted(maps.Values(service.DependsOn)), slices.Sorted(maps.Values(service.ConnectsTo)))
		if w.unplaced == nil && !isPlaced(s, system, service.Name) {
			w.unplaced = plan.Unplaced(parse, s, system)
		}
	}
	return w
}

func isPlaced(s *state.State, system, service string) bool {
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete })
}
