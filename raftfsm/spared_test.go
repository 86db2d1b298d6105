package raftfsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestSimulatedOutages cuts off and crashes nodes of settled systems. No operator interferes, so checkSpared judges every stop.
func TestSimulatedOutages(t *testing.T) { simulateOutages(t, 0, 4) }

func TestSimulatedOutages_Long(t *testing.T) { simulateOutages(t, 4, 24) }

func simulateOutages(t *testing.T, first, end uint64) {
	hasOneThread(t)
	t.Helper()
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSim(t, 4*seed, 3+int(seed%3))
			s.deploy("first", s.simModel(10+int(seed%7), "", ""))
			s.await(10 * time.Minute)
			for range 2 {
				s.twoOutages()
				s.await(10 * time.Minute)
			}
			s.noNews()
		})
	}
}

// twoOutages has two nodes fail one after the other, and come back in the same order.
func (s *sim) twoOutages() {
	pass := func() {
		for range 20 + s.rng.IntN(300) {
			s.turn()
		}
	}
	victims := s.rng.Perm(len(s.nodes))[:2]
	for _, i := range victims {
		if s.rng.IntN(3) == 0 {
			s.crash(s.nodes[i])
		} else {
			s.cutOff(s.nodes[i])
		}
		pass()
	}
	for _, i := range victims {
		s.back(s.nodes[i])
		pass()
	}
}

// checkSpared holds that no repair stops a healthy instance without a lease, unless another can take its place.
// st is the State from which the node derived its steps.
func (s *sim) checkSpared(n *simNode, st *state.State, steps []reconcile.Step) {
	for _, step := range steps {
		ends := step.Kind == reconcile.StepKill || step.Claim == state.Stopping || step.Claim == state.Saving
		if !ends || !n.procs[step.Instance].Running {
			continue
		}
		r, ok := s.retiredByRepair(step.Instance, n.seen)
		if ok && !state.Leased(st, r) && !canBeReplaced(st, r) {
			s.fatal("a repair ends %s on %s (%s), and no other instance can take its place", r.Service, n.id, r.Key)
		}
	}
}

// retiredByRepair returns an instance that was healthy when it was last heard of, if only the failure of nodes has made
// it obsolete: no operator has deployed or drained since. It looks at the log up to position end.
func (s *sim) retiredByRepair(key string, end int) (state.Instance, bool) {
	for i := end; i > 0; i-- {
		st := s.log[i]
		r, exists := st.Instances.Get(key)
		switch {
		case isDraining(st):
			return r, false
		case exists && !r.Obsolete && r.Phase != state.Lost:
			return r, i < end && r.Serves() && r.OnDemand == nil && r.Halted == ""
		case exists && r.Phase != state.Lost && r.Phase != state.Active:
			return r, false
		}
		g, _ := st.Generation(simSystem, st.Systems.At(simSystem).Generation)
		if g.Kind != state.KindAdapt && g.Number != s.log[i-1].Systems.At(simSystem).Generation {
			return r, false
		}
	}
	return state.Instance{}, false
}

func isDraining(st *state.State) bool {
	for _, n := range st.Nodes.All() {
		if n.Draining {
			return true
		}
	}
	return false
}

// canBeReplaced reports whether r's successor on its node, or else any instance of its service, runs or can start.
func canBeReplaced(st *state.State, r state.Instance) bool {
	can := false
	for _, o := range st.ServiceInstances(r.System, r.Service) {
		if !o.Obsolete && o.Slot() == r.Slot() {
			return canRun(st, o)
		}
		can = can || !o.Obsolete && canRun(st, o)
	}
	return can
}

// canRun reports whether an instance runs, or needs no node that is down in order to start.
func canRun(st *state.State, r state.Instance) bool {
	return r.Phase.Alive() || r.Phase != state.Lost && !slices.ContainsFunc(r.DependsOn, func(on string) bool {
		d, ok := st.Dependency(on)
		return !ok || !canRun(st, d)
	})
}
