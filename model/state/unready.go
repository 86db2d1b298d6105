package state

import "slices"

// Some services become healthy only after a dependent has set them up, as MongoDB does after rs.initiate. So a dependent may
// name dependencies in StartIfUnready. The node of such a dependency reports Unready once the program has run for a while without
// becoming ready. The dependency then gets connections, and those dependents start. Since sixthRelease.

// IsUnready reports whether the instance's node has reported that the current start is running but not becoming ready.
func (r *Instance) IsUnready() bool {
	return r.Phase == Starting && r.Claim != 0 && r.UnreadyClaim == r.Claim
}

// MayBeUnready reports whether the instance's node may report Unready. An instance that has loaded a snapshot must not get connections before it is
// active: a failed start would revert the data to the snapshot, and lose the clients' writes.
func (s *State) MayBeUnready(r *Instance) bool {
	hasLoadedSnapshot := r.Managed && r.Snapshot != ""
	return s.Version >= sixthRelease && r.Phase == Starting && !r.Obsolete && !r.Job && !r.IsJob() && !hasLoadedSnapshot
}

func (t *tx) recordUnreadyReport(r Instance) Verdict {
	if !t.s.MayBeUnready(&r) {
		return Verdict{Code: ErrGate, Reason: "the instance gets no connections before it is ready"}
	}
	r.UnreadyClaim = r.Claim
	t.setInstance(r)
	return Verdict{}
}

// mayStartBeforeDependency reports whether r may start although its dependency d is not active. In a first deployment that keeps running after a
// failure, a failed dependency does not block r either.
func mayStartBeforeDependency(s *State, r, d *Instance) bool {
	if s.Version < sixthRelease || !slices.Contains(r.StartIfUnready, d.Service) {
		return false
	}
	hasFailed := d.Phase == Failed || d.Retry > 0
	return d.IsUnready() || hasFailed && s.IsStuckAtFirstDeployment(r.System)
}

// IsStuckAtFirstDeployment reports whether a deployment has failed but keeps running, because there is no earlier deployment to roll back to.
func (s *State) IsStuckAtFirstDeployment(system string) bool {
	sys := s.Systems.At(system)
	in, _ := s.Intent(system, sys.Intent)
	return in.KeepsRunning && in.Outcome == Stuck && sys.Settled != in.Number
}

// HasUnreadyDependency reports whether r may run only because a dependency was reported as Unready.
func (s *State) HasUnreadyDependency(r *Instance) bool {
	return len(r.StartIfUnready) > 0 && slices.ContainsFunc(r.DependsOn, func(on string) bool {
		d, ok := s.Dependency(on)
		return ok && d.IsUnready() && slices.Contains(r.StartIfUnready, d.Service)
	})
}

// HoldsUpDependents reports whether a dependent is waiting for r, and could start once r is reported as Unready.
func (s *State) HoldsUpDependents(r *Instance) bool {
	return slices.ContainsFunc(s.UsersOf(r.InstanceSpec), func(key string) bool {
		d := s.Instances.Ref(key)
		return d != nil && !d.Obsolete && d.Halted == "" && d.isYetToRun() && d.Phase != Sleeping && slices.Contains(d.StartIfUnready, r.Service)
	})
}
