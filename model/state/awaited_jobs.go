package state

import "slices"

// Under Docker, a container that waits for a job stays created if the job does not complete. Here, only an unfinished job of the newest generation
// keeps an instance from starting. So the instances that wait for a Compose job are halted when it fails for good, is stopped or is removed. Since Version 25.

// IsComposeJob reports whether r is a job of a Compose project.
func (r InstanceSpec) IsComposeJob() bool { return r.Job && r.KeepsLayer }

// HasFailedForGood reports whether r is a Compose job, or a program that runs once, and has run and failed. Only a person runs it again.
func (r Instance) HasFailedForGood() bool {
	return r.Phase == Failed && (r.IsComposeJob() && r.Exit != nil || r.Begun != 0)
}

// WaitingForJob returns the instances that cannot start before a Compose job has completed, also those that wait for it through others.
func (s *State) WaitingForJob(job *Instance) []*Instance {
	return s.waitingForJobExcept(job, func(*Instance) bool { return false })
}

// waitingForJobExcept leaves out the instances that start anyway, and so those that wait only for them.
func (s *State) waitingForJobExcept(job *Instance, startsAnyway func(*Instance) bool) []*Instance {
	if !job.IsComposeJob() || job.Obsolete || pendingJob(s, job.System, job.Service) == "" {
		return nil
	}
	found := []*Instance{job}
	for i := 0; i < len(found); i++ {
		users := s.UsersOf(found[i].InstanceSpec)
		prefix := afterKey(job.System, found[i].Service)
		for key := range s.Dependents.Prefix(prefix) {
			users = append(users, key[len(prefix):])
		}
		for _, key := range users {
			r := s.Instances.Ref(key)
			isKnown := slices.ContainsFunc(found, func(o *Instance) bool { return o.Key == key })
			waits := r != nil && !r.Obsolete && r.Halted == "" && r.isYetToRun() && r.Phase != Sleeping && r.ServedIn == 0
			if waits && !isKnown && !startsAnyway(r) {
				found = append(found, r)
			}
		}
	}
	return found[1:]
}

// ReplacesRunning reports whether r succeeds an instance that runs, or that ran until its node was lost.
func (s *State) ReplacesRunning(r *Instance) bool {
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o Instance) bool {
		return o.Obsolete && (o.Phase.Alive() || o.Phase == Lost && o.ServedIn != 0)
	})
}

// haltWaitingForFailedJob is called before a job is stored as failed or lost. A start is not rolled back, so its services would run without the job.
func (t *tx) haltWaitingForFailedJob(key string) {
	job := t.s.Instances.Ref(key)
	if t.s.AwaitsJobs(job.System) {
		return
	}
	var halts []Halt
	for _, r := range t.s.waitingForJobExcept(job, t.s.ReplacesRunning) {
		halts = append(halts, Halt{Instance: r.Key, On: true})
	}
	t.halt(halts, "the failure of "+job.Service, job.At)
}
