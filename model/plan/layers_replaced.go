package plan

import (
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// IsLayerReplaced reports whether a writable layer is only kept for a rollback: its container has stopped, and the node has another container for the
// service. name is the layer's diff.LayerDirName.
func IsLayerReplaced(s *state.State, node, system, service, name string) bool {
	hasSuccessor := false
	for _, r := range s.ServiceInstances(system, service) {
		if diff.LayerDirName(r.InstanceSpec) == name && (!r.Obsolete || r.Phase.Alive() || r.Phase == state.Lost) {
			return false
		}
		hasSuccessor = hasSuccessor || r.Node == node && !r.Obsolete
	}
	return hasSuccessor
}
