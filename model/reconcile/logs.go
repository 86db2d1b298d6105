package reconcile

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ServiceLog identifies one log on a node. Each replica of a Compose service has its own, and the instances of other services share that of index 0.
type ServiceLog struct {
	System, Service string
	Index           int
}

// IsAbandoned reports whether nothing on the node writes to the log any more, because its service was removed, has moved or was scaled down.
// The log stays while a deployed service is active nowhere, because it may tell why.
func (l ServiceLog) IsAbandoned(s *state.State, node string) bool {
	for r := range s.InstancesAndReplicasOn(node) {
		if r.System == l.System && r.Service == l.Service && (l.Index == 0 || r.Index == l.Index) {
			return false
		}
	}
	instances := s.ServiceInstances(l.System, l.Service)
	return len(instances) == 0 || slices.ContainsFunc(instances, func(r state.Instance) bool { return r.Phase == state.Active })
}
