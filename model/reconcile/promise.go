package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A primary that reaches no leader runs on while each of its replicas' nodes promises not to be promoted, as in Patroni's
// failsafe mode. A promise is a lease: the primary counts LeaseTTL from its request, and the replica waits FenceAfter from
// its answer.
//
// No commit depends on these times, because a replaced primary waits for a replica that has left it. They bound stale reads.

// FailsOver reports whether r is a primary that only one of its own replicas replaces without a person.
func FailsOver(s *state.State, r state.InstanceSpec) bool {
	return r.Replicates && s.Policy(r.System, r.Service).FailsOver()
}

// Promisers returns, by component, the nodes whose promises keep a primary on self running. There is at least one for each.
func Promisers(s *state.State, self string) map[string][]string {
	nodes := map[string][]string{}
	for component, all := range s.Replication.All() {
		if awaited := all.Nodes(state.CatchingUp, state.Sync); all.Primary == self && len(awaited) > 0 && s.PolicyOf(component).FailsOver() {
			nodes[component] = awaited
		}
	}
	return nodes
}

// CanPromise returns why a node must refuse its promise to the node that asks; "" if it may give it.
func CanPromise(s *state.State, component, asker string) string {
	switch {
	case asker == "" || s.Replication.At(component).Primary != asker:
		return fmt.Sprintf("%s is not the primary", s.NodeName(asker))
	case s.Nodes.At(asker).Down:
		return fmt.Sprintf("%s is marked down", s.NodeName(asker))
	case s.Replication.At(component).Deposed:
		return fmt.Sprintf("the primary on %s is being replaced", s.NodeName(asker))
	}
	return ""
}

// AwaitsPromise reports whether r must wait out its node's promise before it starts. In a switchover the former primary has
// stopped, but only a cluster without a fenced node shows that it was one. A node that was switched off has stopped it as well.
func AwaitsPromise(s *state.State, r state.InstanceSpec) bool {
	if !s.Replication.At(r.CustodyKey()).Promoting {
		return false
	}
	for _, n := range s.Nodes.All() {
		if n.Fenced && !n.Left && !n.Off {
			return true
		}
	}
	return false
}
