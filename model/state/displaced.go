package state

import "slices"

// A node that is marked down may only be partitioned from the cluster, and its processes may still serve clients. So since Version 6, State remembers
// which of its instances were serving, even after they have been replaced.

// IsDisplaced reports whether the instance was serving when its node went down, and has been replaced since.
func (r Instance) IsDisplaced() bool { return r.Obsolete && r.Phase == Lost && r.ServedIn != 0 }

// HasFixedPort reports whether the model fixes one of the instance's port numbers. Clients reach such an instance at its node's address.
func (r InstanceSpec) HasFixedPort() bool {
	for _, scope := range r.Spec.Scopes {
		if scope == PortFixed {
			return true
		}
	}
	return false
}

// lastServedGeneration returns the value of Instance.ServedIn for an instance whose node is being marked down.
func lastServedGeneration(s *State, r Instance) uint64 {
	if s.Version >= thirdRelease && r.Halted == "" && !r.IsJob() && (r.Answers() || r.ServedIn != 0) {
		return s.Systems.At(r.System).Generation
	}
	return 0
}

// mayResumeWhenNodeReturns reports whether the obsolete instance r could continue to serve if its node came back.
func mayResumeWhenNodeReturns(s *State, r Instance) bool {
	if r.ServedIn == 0 || !s.IsMember(r.Node) {
		return false
	}
	mayReturn := !r.Managed && (!r.Exclusive || r.HasFixedPort())
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o Instance) bool {
		return !o.Obsolete && o.Key != r.Key && o.Halted == "" && (mayReturn || o.Place() == r.Place())
	})
}

// shouldReactivateOldInstance reports whether the obsolete instance r, whose node is back, counts as active again. It is then stopped in the normal way.
func shouldReactivateOldInstance(s *State, r Instance) bool {
	if r.Phase.Alive() || r.OnDemand != nil || r.Halted != "" || s.Nodes.At(r.Node).Down || !mayResumeWhenNodeReturns(s, r) {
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
	return hasDependencyWithReplacedData(s, r) || slices.ContainsFunc(r.DependsOn, func(on string) bool {
		if _, ok := s.Dependency(on); ok {
			return false
		}
		system, service, node, _, isPlace := SplitPlace(on)
		return !isPlace || slices.ContainsFunc(s.ServiceInstances(system, service), func(d Instance) bool { return !d.Obsolete && d.Node == node })
	})
}

// keepReplacedInstanceAfterOutage keeps an obsolete instance in State if its process may have survived a node outage and can still serve. It reports whether
// it did.
func (t *tx) keepReplacedInstanceAfterOutage(r Instance) bool {
	n := t.s.Nodes.At(r.Node)
	switch {
	case !r.Obsolete || r.ServedIn == 0:
		return false
	case shouldReactivateOldInstance(t.s, r):
		r.Phase, r.Reason, r.Claim, r.Epoch, r.MayRun, r.ServedIn = Active, "", t.index, n.Epoch, false, 0
	case !n.Down || !mayResumeWhenNodeReturns(t.s, r):
		return false
	}
	putInstance(t.s, r)
	return true
}
