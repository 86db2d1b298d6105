package raftfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// rejects reports whether the copy of a take-over does not load.
func (s *sim) rejects(c state.Custody) bool {
	return c.TakingOver() && s.unloadable != nil && s.unloadable(c.Attempt)
}

// fellBack notes what is acknowledged on the timeline of another attempt. It fails if the one that is given up has acknowledged a write.
func (s *sim) fellBack(before *state.State, c state.FallBack) {
	_, service, _ := state.SplitCustodyKey(c.Component)
	if s.truth[service+" on timeline "+c.Timeline] != s.value(service, before.Custody.At(c.Component).Snapshot) {
		s.fatal("%+v drops acknowledged writes", c)
	}
	if now := s.state.Custody.At(c.Component); c.Snapshot != 0 {
		s.truth[service+" on timeline "+now.Timeline] = s.value(service, now.Snapshot)
	}
}

const simDatabase = simSystem + "/db/process"

// beginTakeOver runs a state on the first node, strikes that node, and waits for the take-over.
func (s *sim) beginTakeOver(takeOver string, strike func(*sim, *simNode)) {
	for _, pins := range []string{`"n1"`, `"n1", "n2", "n3"`} {
		s.deploy(pins, leaseModel(takeOver, pins))
		s.runFor(10 * time.Second)
	}
	strike(s, s.nodes[0])
	for end := s.now.Add(5 * time.Minute); !s.state.Custody.At(simDatabase).TakingOver(); s.turn() {
		if s.now.After(end) {
			s.fatal("no take-over")
		}
		if s.state.Nodes.At(s.nodes[0].id).Fenced {
			s.force(s.nodes[0])
		}
	}
}

// TestSimulatedFallBacks has the old node return at any moment of a take-over whose copies do not load. Each turn checks
// for two writers and for lost writes.
func TestSimulatedFallBacks(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	strikes := []func(*sim, *simNode){(*sim).crash, (*sim).cutOff, (*sim).pause, (*sim).rebootAlone}
	outcomes := map[string]int{}
	for i := range 32 {
		s := newSim(t, uint64(4*i), 3)
		old, noneLoads := s.nodes[0], i%16 < 8
		s.unloadable = func(a state.Attempt) bool { return noneLoads || a.Snapshot == a.First }
		s.beginTakeOver([]string{"2s", "never"}[i%2], strikes[i/2%4])
		s.runFor(time.Duration(s.rng.IntN(25_000)) * time.Millisecond)
		s.back(old)
		s.await(10 * time.Minute)
		s.runFor(time.Second)
		c := s.state.Custody.At(simDatabase)
		if home := c.Node == old.id; home == state.WasTakenOver(c.Timeline) || noneLoads && !home {
			s.fatal("run %d ends with %+v", i, c)
		}
		outcomes[fmt.Sprint(noneLoads, c.Node == old.id)]++
	}
	if len(outcomes) != 3 {
		t.Errorf("by whether no copy loads and the state is at home: %v", outcomes)
	}
}

// recordFallBack has a take-over try other copies until the old node is back, which then pins a snapshot.
func (s *sim) recordFallBack() {
	s.unloadable = func(state.Attempt) bool { return true }
	s.beginTakeOver("2s", (*sim).crash)
	s.runFor(20 * time.Second)
	s.back(s.nodes[0])
	s.await(10 * time.Minute)
	s.unloadable = nil
	snap, _ := s.state.NewestSnapshot(simDatabase, nil)
	home := s.nodes[0].id
	s.accept(state.PinSnapshot{Component: simDatabase, Node: home, ID: snap.ID}, state.PinSnapshot{Component: simDatabase, Node: home})
	s.deploy("without db", s.simModel(2, "", ""))
	s.await(10 * time.Minute)
	s.accept(state.GiveUpState{System: simSystem, Service: "db", Container: "process", Node: home, Epoch: s.state.Nodes.At(home).Epoch})
}
