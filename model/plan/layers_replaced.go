package plan

import (
	"slices"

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

// LayersToReplace returns the names of the writable layers on a node that IsLayerReplaced will report once their containers have stopped.
func LayersToReplace(s *state.State, node, system string) (names []string) {
	for _, old := range s.SystemInstances(system) {
		name, all := diff.LayerDirName(old.InstanceSpec), s.ServiceInstances(system, old.Service)
		keepsIt := func(r state.Instance) bool { return !r.Obsolete && diff.LayerDirName(r.InstanceSpec) == name }
		isSuccessor := func(r state.Instance) bool { return !r.Obsolete && r.Node == node }
		if old.Node == node && name != "" && !slices.ContainsFunc(all, keepsIt) && slices.ContainsFunc(all, isSuccessor) {
			names = append(names, name)
		}
	}
	return names
}
