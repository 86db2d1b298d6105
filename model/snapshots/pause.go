package snapshots

import (
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MustNotRestart reports whether a snapshot of a program's own data may only pause the program. That holds for every container of a Compose project,
// because nothing restarts one unasked under Docker either. In an HCL model, the setting freeze decides, unless the program runs only once.
func MustNotRestart(s *state.State, r state.InstanceSpec) bool {
	return s.Policy(r.System, r.Service).Freeze || r.RunsOnce() || IsComposeContainer(s, r)
}

// IsComposeContainer reports whether an instance is a container that a Compose file describes.
func IsComposeContainer(s *state.State, r state.InstanceSpec) bool {
	if !r.Spec.Launch.Container.Enabled {
		return false
	}
	in, _ := query.LastModel(s, r.System)
	return query.IsComposeProject(in.Source)
}
