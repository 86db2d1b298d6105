package diff

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Strangers returns the services that a manifest would stop, if the manifest has nothing in common with the running system.
// The model is then probably meant for another system, or is incomplete. It returns nil if any running service continues, or if a
// container of the system comes back.
func Strangers(s *state.State, system string, m Manifest) []string {
	wanted := map[string][]*state.InstanceSpec{} // the manifest's instances, by service name
	for i := range m.Instances {
		r := &m.Instances[i]
		wanted[r.Service] = append(wanted[r.Service], r)
	}
	stops := map[string]bool{}
	for old := range s.SystemRefs(system) {
		switch {
		case old.Obsolete:
		case wanted[old.Service] == nil:
			stops[old.Service] = true
		case slices.ContainsFunc(wanted[old.Service], func(r *state.InstanceSpec) bool { return isVersionOfSameService(r, &old.InstanceSpec) }):
			return nil
		}
	}
	if len(stops) == 0 {
		return nil
	}
	for _, old := range s.Specs.Refs("") {
		comesBack := func(r *state.InstanceSpec) bool { return isVersionOfSameService(r, old) }
		if old.System == system && old.Spec.Launch.Container.Enabled && slices.ContainsFunc(wanted[old.Service], comesBack) {
			return nil
		}
	}
	return state.SortedKeys(stops)
}

// isVersionOfSameService reports whether instance r is o, or another version of it. The name is not enough: two systems may both have a "web".
func isVersionOfSameService(r, o *state.InstanceSpec) bool {
	return r.Key == o.Key || (r.Spec.Type == o.Spec.Type || r.Spec.Launch.Image && o.Spec.Launch.Image) &&
		(r.Spec.Package != "" && r.Spec.Package == o.Spec.Package || len(o.Spec.Command) > 0 && r.Spec.HasSameCommand(o.Spec))
}
