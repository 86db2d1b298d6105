package raftfsm

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// adjust restarts, stops, starts or scales a service of what is deployed, as an operator may at any moment.
func (s *sim) adjust() {
	var services []string
	for _, r := range s.state.SystemInstances(simSystem) {
		if !r.Obsolete {
			services = append(services, r.Service)
		}
	}
	if len(services) == 0 {
		return
	}
	service := services[s.rng.IntN(len(services))]
	switch s.rng.IntN(4) {
	case 0:
		s.adjustTo(state.KindRestart, func(in state.Intent) (diff.Plan, config.Diagnostics) {
			return plan.Restarting(s.parse, s.state, in, plan.Restart{Services: []string{service}, Useless: s.rng.IntN(2) == 0})
		}, nil)
	case 1:
		s.halt(true, service)
	case 2:
		s.halt(false, service)
	case 3:
		n := 1 + s.rng.IntN(3)
		in, _ := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent)
		s.adjustTo(state.KindScale, func(in state.Intent) (diff.Plan, config.Diagnostics) {
			return plan.Scaling(s.parse, s.state, in, service, n)
		}, plan.WithCount(in.Scaled, service, n))
	}
}

func (s *sim) halt(on bool, services ...string) {
	kind := map[bool]string{true: state.KindStop, false: state.KindStart}[on]
	s.adjustTo(kind, func(in state.Intent) (diff.Plan, config.Diagnostics) {
		return plan.Halting(s.parse, s.state, in, services, on)
	}, nil)
}

// wakeAll starts what was stopped.
func (s *sim) wakeAll() {
	for _, r := range s.state.SystemInstances(simSystem) {
		if !r.Obsolete && r.Halted != "" {
			s.halt(false, r.Service)
		}
	}
}

func (s *sim) adjustTo(kind string, to func(state.Intent) (diff.Plan, config.Diagnostics), scaled map[string]int) {
	sys := s.state.Systems.At(simSystem)
	in, ok := s.state.Intent(simSystem, sys.Intent)
	if !ok {
		return
	}
	p, diags := to(in)
	if diags.HasErrors() || p.Empty() {
		s.note("%s: nothing to do: %v", kind, diags)
		return
	}
	id := fmt.Sprint(kind, len(s.log))
	s.note("%s: %+v", id, p.Changes)
	for _, r := range s.apply(p.Commands(diff.Draft{ID: id, Kind: kind, Intent: in.Number, By: "ann", Scaled: scaled, At: s.now})...) {
		if r.Code != state.OK {
			s.fatal("%s: %+v", kind, r)
		}
	}
}

// recordAdjustments stops, starts, restarts and scales a service.
func (s *sim) recordAdjustments() {
	service := s.state.SystemInstances(simSystem)[0].Service
	s.halt(true, service)
	for range 30 {
		s.turn()
	}
	s.wakeAll()
	s.await(10 * time.Minute)
	for range 20 {
		s.adjust()
		s.turn()
	}
	s.wakeAll()
	s.await(10 * time.Minute)
}
