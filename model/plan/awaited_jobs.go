package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file keeps the services of a Compose project from starting without a job that they wait for.

// haltWaitingForStoppedJobs halts the instances of a manifest that wait for a job which the manifest does not run. A service that a person deploys or
// starts without its dependencies runs anyway, as under Docker.
func (in Compose) haltWaitingForStoppedJobs(manifest []state.InstanceSpec) {
	for job := range in.State.SystemRefs(in.System) {
		runs := func(r state.InstanceSpec) bool { return r.Service == job.Service && r.Halted == "" }
		if !job.IsComposeJob() || slices.ContainsFunc(manifest, runs) {
			continue
		}
		for _, waiting := range in.State.WaitingForJob(job) {
			for i := range manifest {
				if r := &manifest[i]; r.Service == waiting.Service && r.Halted == "" && !in.startsWithoutJob(r, waiting) {
					r.Halted = asked
				}
			}
		}
	}
}

// startsWithoutJob reports whether r may run, although an instance of its service is waiting for a job.
func (in Compose) startsWithoutJob(r *state.InstanceSpec, waiting *state.Instance) bool {
	now := in.State.Instances.At(r.Key)
	if now.Phase.Alive() || in.starts(r.Service) || in.Jobs == JobsRun && in.isAbout(r.Service) {
		return true
	}
	if !in.RollsBack {
		return false
	}
	// A rollback brings back what ran before. Starting an unchanged instance has cleared its Halted, so only a replaced one still tells.
	return in.State.ReplacesRunning(waiting) || slices.ContainsFunc(in.Prefer, func(old state.InstanceSpec) bool {
		isWaiting := old.Key == waiting.Key
		return old.Service == r.Service && old.Halted == "" && !isWaiting
	})
}

// checkAwaitedJobs refuses a start or restart of a service that has never run, if its job has failed or was removed, and does not run again now.
func (c *composer) checkAwaitedJobs(s *config.Service) {
	if !c.in.Adapt || !c.in.starts(s.Name) || !c.in.Model.FollowsDocker(s) {
		return
	}
	hasRun := func(r state.Instance) bool {
		return r.Phase.Alive() || r.Exit != nil || r.ServedIn != 0 || r.Phase == state.Done
	}
	if slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, s.Name), hasRun) {
		return
	}
	hasFailed := func(r state.Instance) bool {
		return r.Job && !r.Obsolete && (r.Phase == state.Failed || r.Exit != nil && r.Exit.Code != 0)
	}
	for _, job := range s.ActivatesAfter {
		staysFailed := !c.in.Restart.names(job) && slices.ContainsFunc(c.in.State.ServiceInstances(c.in.System, job), hasFailed)
		if staysFailed || slices.Contains(c.in.Excluded, job) {
			c.fail(config.NoRange, fmt.Sprintf("service %q waits for %q, which has failed or was removed", s.Name, job),
				fmt.Sprintf("To run both, use isonomia up %s. To start the service without its job, add --no-deps to that command.", s.Name))
		}
	}
}
