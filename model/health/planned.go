package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

type generationID struct {
	system string
	number uint64
}

// isRepairGeneration reports whether the cluster made a generation to replace lost instances. Other automatic generations follow a user's command,
// such as a drain or a new secret, and get the same grace period as a deployment.
func (e *problemChecker) isRepairGeneration(system string, number uint64) bool {
	g, _ := e.s.Generation(system, number)
	if g.Kind != state.KindAdapt {
		return false
	}
	if e.repairing == nil {
		e.repairing = map[generationID]bool{}
	}
	id := generationID{system, number}
	if _, known := e.repairing[id]; !known { // cache the result, because it is needed for every instance
		e.repairing[id] = len(g.Gone) == 0 || slices.ContainsFunc(g.Gone, e.wasInstanceLost)
	}
	return e.repairing[id]
}

// wasInstanceLost reports whether an instance ended for a reason other than a drain or an update on the same node. Its node may be up again by now.
func (e *problemChecker) wasInstanceLost(key string) bool {
	old := e.s.Specs.At(key)
	n := e.s.Nodes.At(old.Node)
	succeeds := func(r state.Instance) bool { return !r.Obsolete && r.Node == old.Node }
	if n.Left && !n.Removed { // a node is drained before it leaves the cluster, so its instances were moved, not lost
		return false
	}
	return n.Down || !n.Draining && !slices.ContainsFunc(e.s.ServiceInstances(old.System, old.Service), succeeds)
}
