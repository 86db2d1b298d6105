package raftfsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// rewiringSeeds is the first seed whose nodes redirect connections, so that dependents follow.
const rewiringSeeds = 2 * siblingSeeds

//soak:rewiring
func TestSimulatedRewiring_Long(t *testing.T) {
	seeds := uint64(soak.Count(t, 6, 12, 200))
	var followed atomic.Int64
	t.Cleanup(func() {
		if !t.Failed() && followed.Load() == 0 {
			t.Error("no dependent outlasted a move: the simulation shows nothing of it")
		}
	})
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			s := simulate(t, rewiringSeeds+seed)
			s.pinned = false
			s.deploy("unpinned", s.simModel(9, "", ""))
			s.await(10 * time.Minute)
			followed.Add(s.drainUnderFollowers())
		})
	}
}

// drainUnderFollowers drains the node of a state, and counts the instances that were rewired. None of them may restart.
func (s *sim) drainUnderFollowers() (rewired int64) {
	before := s.state
	s.apply(state.DrainNode{ID: before.ServiceInstances(simSystem, "s01")[0].Node, On: true})
	s.turn()
	s.await(10 * time.Minute)
	for _, was := range before.SystemInstances(simSystem) {
		if r, stays := s.state.Instances.Get(was.Key); stays && r.OnDemand == nil && !slices.Equal(r.DependsOn, was.DependsOn) {
			if rewired++; r.Claim != was.Claim {
				s.fatal("%s restarted although it follows %v", r.Service, r.Follows)
			}
		}
	}
	return rewired
}

// checkFollowers holds that no active follower can reach restored data of another timeline than its own.
func (s *sim) checkFollowers() {
	for r := range s.state.SystemRefs(simSystem) {
		for _, on := range r.DependsOn {
			service, follows := r.Followed(on)
			if !follows || r.Phase != state.Active {
				continue
			}
			for _, d := range s.state.ServiceInstances(simSystem, service) {
				if d.Managed && d.Phase == state.Active && !d.Obsolete && !state.WasTakenOver(d.Spec.Timeline) && !strings.HasSuffix(on, "#"+d.Spec.Timeline) {
					s.fatal("%s was made for %s, and reaches timeline %q", r.Key, on, d.Spec.Timeline)
				}
			}
		}
	}
}

// recordRewiring closes a port in place, and then moves its service under a follower.
func (s *sim) recordRewiring() {
	for _, n := range s.state.Nodes.All() {
		attributes := maps.Clone(n.Attributes)
		attributes[state.AttrNetwork] = "yes"
		s.accept(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: n.StateMax})
	}
	claims := map[uint64]bool{}
	for i, expose := range []string{"public", "cluster", "cluster"} {
		s.deploy(fmt.Sprint("rewire", i), modeltest.Source(modeltest.Service("queue", fmt.Sprintf("state {}\nport \"main\" { expose = %q }", expose))+
			modeltest.Service("worker", `depends_on = ["queue"]`)+modeltest.Pin(fmt.Sprintf(`queue = ["n%d"]`, 1+i/2))))
		s.await(10 * time.Minute)
		claims[s.state.ServiceInstances(simSystem, "worker")[0].Claim] = true
	}
	if len(claims) != 1 {
		s.fatal("the worker restarted")
	}
}
