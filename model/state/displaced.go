package state

import "slices"

// A node that is down may only be cut off, and its processes may still serve their clients. So since Version 6 State
// remembers which of its instances were serving, even after others have replaced them.

// IsDisplaced reports whether the instance was serving when its node went down, and has been replaced since.
func (r Instance) IsDisplaced() bool { return r.Obsolete && r.Phase == Lost && r.ServedIn != 0 }

// HasFixedPort reports whether the model gives the number of one of the instance's ports. Visitors find such an
// instance by the address of its machine.
func (r InstanceSpec) HasFixedPort() bool {
	for _, scope := range r.Spec.Scopes {
		if scope == PortFixed {
			return true
		}
	}
	return false
}

// servedIn returns Instance.ServedIn for an instance whose node is being marked down.
func servedIn(s *State, r Instance) uint64 {
	if s.Version >= 6 && r.Halted == "" && !r.IsJob() && (r.Answers() || r.ServedIn != 0) {
		return s.Systems.At(r.System).Generation
	}
	return 0
}

// mayBeWantedAgain reports whether obsolete instance r could go on serving if its node came back.
func mayBeWantedAgain(s *State, r Instance) bool {
	if r.ServedIn == 0 || !s.IsMember(r.Node) {
		return false
	}
	mayReturn := !r.Managed && (!r.Exclusive || r.HasFixedPort())
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o Instance) bool {
		return !o.Obsolete && o.Key != r.Key && o.Halted == "" && (mayReturn || o.Place() == r.Place())
	})
}

// servesOn reports whether obsolete instance r, whose node is back, counts as active again. It then ends through the
// gates, like any other that is replaced.
func servesOn(s *State, r Instance) bool {
	if r.Phase.Alive() || r.OnDemand != nil || r.Halted != "" || s.Nodes.At(r.Node).Down || !mayBeWantedAgain(s, r) {
		return false
	}
	if r.Exclusive && !replaced(r, s.ServiceInstances(r.System, r.Service)) {
		return false
	}
	if c := s.Custody.At(r.CustodyKey()); r.Managed && (c.Node != r.Node || c.Timeline != r.Spec.Timeline) {
		return false
	}
	return !hasOutdatedSchema(s, r) && placeFree(s, r) == "" && portsFree(s, r) == "" && noOtherHolder(s, r) == ""
}

// hasOutdatedSchema reports whether r could reach data that it was not made for: one of its dependencies has been
// migrated or restored in place.
func hasOutdatedSchema(s *State, r Instance) bool {
	return followsOtherData(s, r) || slices.ContainsFunc(r.DependsOn, func(on string) bool {
		if _, ok := s.Dependency(on); ok {
			return false
		}
		system, service, node, _, isPlace := SplitPlace(on)
		return !isPlace || slices.ContainsFunc(s.ServiceInstances(system, service), func(d Instance) bool { return !d.Obsolete && d.Node == node })
	})
}

// keepServing stores an obsolete instance whose process may have outlived its node's downtime, if it is still of use.
// It reports whether it did.
func (t *tx) keepServing(r Instance) bool {
	n := t.s.Nodes.At(r.Node)
	switch {
	case !r.Obsolete || r.ServedIn == 0:
		return false
	case servesOn(t.s, r):
		r.Phase, r.Reason, r.Claim, r.Epoch, r.MayRun, r.ServedIn = Active, "", t.index, n.Epoch, false, 0
	case !n.Down || !mayBeWantedAgain(t.s, r):
		return false
	}
	putInstance(t.s, r)
	return true
}
