package raftfsm

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestUpdatesKeepServing_Long has random systems replaced while nothing fails: of each service that stays, as many instances serve at every moment as
// the smaller of the two generations has, less one where the old instance has to end first.
func TestUpdatesKeepServing_Long(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := newSim(t, 4*seed, 3+int(seed%3))
			s.pinned = false
			s.deploy("first", s.simModel(4+int(seed%13), "", ""))
			s.await(10 * time.Minute)
			for i, version := range []string{"2", "3", "4"} {
				before, called := s.wanted(), s.onDemand()
				s.deploy(version, s.simModel(4+int((seed+uint64(i))%13), version, ""))
				s.keepServing(before, called)
			}
		})
	}
}

// wanted counts the instances of the newest generation, by service.
func (s *sim) wanted() map[string]int {
	n := map[string]int{}
	for _, r := range s.state.SystemInstances(simSystem) {
		if !r.Obsolete {
			n[r.Service]++
		}
	}
	return n
}

// keepServing turns until the system has settled, and holds what serves against what did before. Services that were called may sleep.
func (s *sim) keepServing(before map[string]int, called map[string]bool) {
	s.t.Helper()
	now, less := s.wanted(), map[string]int{}
	maps.Copy(called, s.onDemand())
	for end := s.now.Add(10 * time.Minute); s.now.Before(end); s.turn() {
		serving := map[string]int{}
		for _, r := range s.state.SystemInstances(simSystem) {
			for _, n := range s.nodes {
				if r.Phase == state.Active && n.procs[r.Key].Running {
					serving[r.Service]++
				}
			}
			if !s.mayOverlap(r.Key) || r.Obsolete && s.numberGoes(r) {
				less[r.Service] = 1
			}
		}
		for service, was := range before {
			if least := min(was, now[service]) - less[service]; !called[service] && serving[service] < least {
				for _, r := range s.state.SystemInstances(simSystem) {
					why := state.CanStart(s.state, r)
					if r.Obsolete {
						why = state.CanStop(s.state, r)
					}
					s.note("%s of %s: %s, obsolete %t, on trial %t, %v, depends on %v: %s", r.Key, r.Service, r.Phase, r.Obsolete, r.Trial, r.Spec.Ports, r.DependsOn, why)
				}
				s.fatal("%d instances of %s serve: %d did, and %d will", serving[service], service, was, now[service])
			}
		}
		if in, ok := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent); ok && in.Outcome == state.Settled && s.quiet() == "" {
			return
		}
	}
	s.fatal("not settled: %s; %s", state.CanSettle(s.state, simSystem), s.quiet())
}

// onDemand names the services that may sleep, in the newest generation: their callers wait until they are awake.
func (s *sim) onDemand() map[string]bool {
	names := map[string]bool{}
	for _, r := range s.state.SystemInstances(simSystem) {
		if r.OnDemand != nil {
			names[r.Service] = true
		}
	}
	return names
}

// numberGoes reports whether a number of an instance goes to another service, which has to wait for it.
func (s *sim) numberGoes(r state.Instance) bool {
	for _, o := range s.state.SystemInstances(simSystem) {
		for _, port := range r.Spec.Ports {
			if !o.Obsolete && o.Service != r.Service && o.Node == r.Node && o.Spec.Ports["http"] == port {
				return true
			}
		}
	}
	return false
}
