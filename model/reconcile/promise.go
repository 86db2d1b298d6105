package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file lets a primary that reaches no leader keep running while each of its replicas promises not to be promoted, as in Patroni's failsafe mode.
// A promise is a lease: the primary counts LeaseTTL from its request, and the replica waits FenceAfter from its answer.
//
// These times only limit stale reads. No commit depends on them, because a replaced primary waits for a replica that has left it.

// FailsOver reports whether r is a replicated primary with automatic failover, so that only its own replicas can replace it automatically.
func FailsOver(s *state.State, r state.InstanceSpec) bool {
	return r.Replicates && s.Policy(r.System, r.Service).FailsOver()
}

// Promisers returns, for each primary on this node, the replica nodes that must promise not to take over if it is to run without a leader. The map is
// by component, and has no empty list.
func Promisers(s *state.State, self string) map[string][]string {
	nodes := map[string][]string{}
	for component, all := range s.Replication.All() {
		if awaited := all.Nodes(state.CatchingUp, state.Sync); all.Primary == self && len(awaited) > 0 && s.PolicyOf(component).FailsOver() {
			nodes[component] = awaited
		}
	}
	return nodes
}

// CanPromise returns why this node must not promise the asking primary that it will not take over, or "" if it may promise.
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

// AwaitsPromise reports whether a newly promoted primary r must wait until its node's promise to the old primary has expired. The wait is needless if
// the old primary has stopped, which is known only if no node is fenced, apart from nodes that have left or were switched off.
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
