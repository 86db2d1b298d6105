package raftfsm

import (
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// checkSpared fails if one of a node's steps kills an instance that is active in the State that the node sees.
func (s *sim) checkSpared(n *simNode, st *state.State, steps []reconcile.Step) {
	for _, step := range steps {
		if r := st.Instances.At(step.Instance); step.Kind == reconcile.StepKill && r.Phase == state.Active && !r.Exclusive {
			s.fatal("%s kills %s, which is active", n.id, r.Service)
		}
	}
}
