package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Strangers returns the services that a manifest would stop, if the manifest has nothing in common with the running system.
// The model is then probably meant for another system, or is incomplete. It returns nil if any running service continues.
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

// goesOnWith reports whether instance r is o, or another version of it. The name is not enough: two systems may both have a "web".
func goesOnWith(r, o state.InstanceSpec) bool {
	return r.Key == o.Key || r.Spec.Type == o.Spec.Type &&
		(r.Spec.Package != "" && r.Spec.Package == o.Spec.Package || len(o.Spec.Command) > 0 && slices.Equal(r.Spec.Command, o.Spec.Command))
}
