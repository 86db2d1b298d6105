package state

import (
	"slices"
	"time"
)

// A halted instance was stopped by an operator. It stays in its generation, with its numbers, its state and its place,
// and does not run. It stays halted even if its node or the leader fails.

// Rests reports whether the instance is halted and has no running process and no pending step.
func (r Instance) Rests() bool {
	return r.Halted != "" && (r.Phase == Stopped || r.Phase == Prepared || r.Phase == Restored || r.Phase == Sleeping)
}

// RestsWithData reports whether an instance rests on the node that has its state, and a snapshot can be taken there.
func RestsWithData(s *State, r Instance) bool {
	return r.Rests() && r.Managed && !r.Obsolete && !r.MayRun && s.Custody.At(r.CustodyKey()).Node == r.Node &&
		len(s.ServiceInstances(r.System, r.Service)) == 1 && ServerIsUp(s, r)
}

// AwaitsFirstData reports whether r is a halted container with managed data, of which none exist anywhere yet.
func AwaitsFirstData(s *State, r Instance) bool {
	return s.Version >= seventhRelease && r.Rests() && r.Managed && !r.Obsolete && r.Spec.Launch.Container.Enabled && !r.Replicates &&
		!s.Custody.Has(r.CustodyKey()) && s.ConversionSource(r.InstanceSpec) == ""
}

func (t *tx) recordFirstData(r Instance) Verdict {
	if !AwaitsFirstData(t.s, r) {
		return Verdict{Code: ErrGate, Reason: "it gets no new data"}
	}
	putCustody(t.s, r.CustodyKey(), AfterActive(t.s, r.InstanceSpec, t.index))
	return Verdict{}
}

// ServerIsUp reports whether the data of r can be read: no other service hosts r, or the services that it needs are active.
func ServerIsUp(s *State, r Instance) bool {
	return r.Guest == "" || !slices.ContainsFunc(r.DependsOn, func(on string) bool {
		d, _ := s.Dependency(on)
		return d.Phase != Active
	})
}

// skipsRuns reports whether the scheduled runs that r misses are not made up for, because it was stopped on purpose.
func skipsRuns(s *State, r Instance) bool {
	return s.Version >= thirdRelease && r.Halted != "" && r.OnDemand.Timed()
}

// halt marks instances as halted, or clears the mark so that they start again.
func (t *tx) halt(halts []Halt, by string, at time.Time) {
	for _, h := range halts {
		r, ok := t.s.Instances.Get(h.Instance)
		if !ok || r.Obsolete {
			continue
		}
		if skipsRuns(t.s, r) && at.After(r.Passed) {
			r.Passed = at
		}
		switch {
		case h.On:
			r.Halted, r.Trial = by, false
			if r.Phase == Failed {
				r.Phase, r.Reason, r.Output = Stopped, "", ""
			}
		case r.Phase == Stopped:
			r.Halted, r.Exit = "", nil
			r = planned(t.s, r, "started again")
		default:
			if r.Rests() {
				r.Begun = 0
			}
			r.Halted, r.Exit = "", nil
		}
		t.setInstance(r)
		t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	}
}

// whyHaltsWait says why a stop or a start cannot take effect now, or returns "": all instances of one of its services are on nodes that are down.
func whyHaltsWait(s *State, g Generation, halts []Halt) string {
	if s.Version < seventhRelease || g.Kind != KindStop && g.Kind != KindStart {
		return ""
	}
	isReachable := func(r Instance) bool { return !r.Obsolete && r.Phase != Lost }
	for _, h := range halts {
		if r := s.Instances.At(h.Instance); r.Phase == Lost && !slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), isReachable) {
			return "node " + s.NodeName(r.Node) + " was down, so the " + g.Kind + " of " + r.Service + " was put off until the node is back"
		}
	}
	return ""
}
