package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Strangers names the services that a manifest would stop although nothing in it goes on with anything that runs. It seems to be
// meant for another system, or its files were not written. None if what runs is only changed, or taken away in part.
func Strangers(s *state.State, system string, m Manifest) []string {
	stops := map[string]bool{}
	for _, old := range s.SystemInstances(system) {
		if old.Obsolete {
			continue
		}
		stays := false
		for _, r := range m.Instances {
			if r.Service != old.Service {
				continue
			}
			if goesOnWith(r, old.InstanceSpec) {
				return nil
			}
			stays = true
		}
		if !stays {
			stops[old.Service] = true
		}
	}
	return state.SortedKeys(stops)
}

// goesOnWith reports whether instance r is what o was, or another version of it: two systems may both have a "web" or a "db".
func goesOnWith(r, o state.InstanceSpec) bool {
	return r.Key == o.Key || r.Spec.Type == o.Spec.Type &&
		(r.Spec.Package != "" && r.Spec.Package == o.Spec.Package || len(o.Spec.Command) > 0 && slices.Equal(r.Spec.Command, o.Spec.Command))
}
