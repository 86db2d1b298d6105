package state

import (
	"slices"
	"time"
)

// The data of an undeployed service stays in the cluster. This file has what backups and restores must know about such data. Apply uses all of it, so
// it is part of the log format.

// IsDeployed reports whether a component has the data of a service in the newest generation, even if that service is stopped or has no node.
func (s *State) IsDeployed(component string) bool {
	system, service, container := SplitCustodyKey(component)
	wanted := slices.DeleteFunc(s.ServiceInstances(system, service), func(r Instance) bool { return r.Obsolete })
	if len(wanted) == 0 {
		return s.Policies.At(LeaseKeyOf(component)).Managed
	}
	return slices.ContainsFunc(wanted, func(r Instance) bool { return r.Managed && r.Container == container })
}

// disuse says how a deployed service has been out of use since its newest snapshot. It is zero if the service kept running.
type disuse struct {
	redeployed uint64 // see redeployedAfter
	stopped    bool
}

// isStoppedSince reports whether a user has stopped a snapshot's service between that snapshot and a later time, and has not started it again.
func (s *State) isStoppedSince(snap Snapshot, until time.Time) bool {
	return slices.ContainsFunc(s.ServiceInstances(snap.System, snap.Service), func(r Instance) bool {
		return !r.Obsolete && r.Halted != "" && r.At.After(snap.At) && r.At.Before(until)
	})
}

// redeployedAfter returns the generation that deployed a snapshot's service again, if it had been undeployed since that snapshot. It returns 0
// otherwise, and if the history no longer tells.
func (s *State) redeployedAfter(snap Snapshot) (generation uint64) {
	isOwner := func(key string) bool {
		r := s.Specs.Ref(key)
		return r != nil && r.Managed && r.CustodyKey() == snap.CustodyKey()
	}
	mayBeOwner := func(key string) bool { return !s.Specs.Has(key) || isOwner(key) }
	for _, g := range s.Gens.Refs(snap.System + "/") {
		if g.Kind != KindAdapt && g.At.After(snap.At) && slices.ContainsFunc(g.Added, isOwner) && !slices.ContainsFunc(g.Gone, mayBeOwner) {
			generation = g.Number
		}
	}
	return generation
}

// retirePolicy replaces the policy of a service that is undeployed. Only its choice about backups is kept, because that also holds for its data.
func retirePolicy(s *State, key string) {
	was, had := s.Policies.Get(key)
	if s.Policies = s.Policies.Delete(key); had && s.Version >= seventhRelease {
		s.Policies = s.Policies.Set(key, StatePolicy{Former: true, NotOffsite: was.NotOffsite, HostPath: was.HostPath, AnySize: was.AnySize})
	}
}

// dropFormerPolicy deletes what retirePolicy has kept, once the service of a component has no data left.
func dropFormerPolicy(s *State, component string) {
	key := LeaseKeyOf(component)
	for range s.Custody.Refs(key + "/") {
		return
	}
	if s.Policies.At(key).Former {
		s.Policies = s.Policies.Delete(key)
	}
}

// markFinalSnapshot records a new snapshot of a component's files as Custody.Final, if no instance uses those files. A WAL chain does not count,
// because it may have been archived before the server stopped.
func markFinalSnapshot(s *State, snap Snapshot) {
	if held := s.Custody.At(snap.CustodyKey()); s.Version >= seventhRelease && s.IsDataUnused(snap.CustodyKey()) && !snap.IsChain() {
		held.Final = snap.ID
		putCustody(s, snap.CustodyKey(), held)
	}
}

// forgetFinalSnapshot clears Custody.Final for a component that gets an instance, which may write to it.
func forgetFinalSnapshot(s *State, component string) {
	if held := s.Custody.At(component); held.Final != "" {
		held.Final = ""
		putCustody(s, component, held)
	}
}
