package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Jobs says what a composition does with the jobs of its model.
type Jobs int

// Values of Jobs.
const (
	JobsStay Jobs = iota // jobs that have run stay as they are
	JobsRun              // for a deployment: each job runs once
	JobsGone             // for a rollback: the manifest has no jobs
)

// Deployment composes the manifest of a deployment. If the deployment changes any service, all jobs run.
func (in Compose) Deployment() (Manifest, config.Diagnostics) {
	in.Jobs = JobsRun
	m, diags := in.Run()
	var jobs []string
	for _, s := range in.Model.Services {
		if s.Type == types.Job {
			jobs = append(jobs, s.Name)
		}
	}
	if diags.HasErrors() || len(jobs) == 0 || Diff(in.State, in.System, m).keepsServices() {
		return m, diags
	}
	in.Restart = &Restart{Services: jobs}
	return in.Run()
}

// settleJob handles a job that this composition does not run: it keeps or drops its existing instances. It reports whether s is such a job.
func (c *composer) settleJob(s *config.Service) bool {
	if s.Type != types.Job || c.in.Jobs == JobsRun || c.in.Restart.names(s.Name) {
		return false
	}
	c.where[s.Name] = nil
	for _, old := range c.in.State.ServiceInstances(c.in.System, s.Name) {
		isCurrentJob := old.Job && !old.Obsolete
		mayStay := old.Phase == state.Done || c.in.Adapt && !isAbandonedRun(c.in.State, old)
		if c.in.Jobs == JobsStay && isCurrentJob && mayStay {
			c.instances[s.Name][old.Slot()] = &old.InstanceSpec
			c.where[s.Name] = append(c.where[s.Name], old.Node)
		}
	}
	return true
}

// IsOrphanedJob reports whether a job can never start. An adaptation leaves jobs as they are, so that none runs twice;
// one that has yet to begin then waits for a dependency at the place that it has left.
func IsOrphanedJob(s *state.State, r state.Instance) bool {
	isGone := func(on string) bool {
		dependency, ok := s.Dependency(on)
		return !ok || dependency.Obsolete && !dependency.Phase.Alive()
	}
	return r.Job && !r.Obsolete && r.Phase == state.Prepared && slices.ContainsFunc(r.DependsOn, isGone)
}

// DescribeOrphanedJob says what became of such a job.
func DescribeOrphanedJob(service string) string {
	return service + " did not run, because a service that it needs left its node first"
}

// isAbandonedRun reports whether an orphaned job may be dropped. That of a deployment may not: services would start without it.
func isAbandonedRun(s *state.State, r state.Instance) bool {
	isManual := r.Run.Open() || !s.AwaitsJobs(r.System)
	return isManual && IsOrphanedJob(s, r)
}

// refuseJobs refuses jobs while members have releases that do not know them.
func refuseJobs(c *composer) {
	for _, s := range c.services {
		if s.Type == types.Job {
			c.fail(s.Range, "service "+s.Name+" is a job, which not all nodes know yet", upgradeHint)
		}
	}
}

// withoutJobs returns the instances that a rollback brings back.
func withoutJobs(all []state.InstanceSpec) []state.InstanceSpec {
	out := []state.InstanceSpec{}
	for _, r := range all {
		if !r.Job {
			out = append(out, r)
		}
	}
	return out
}

// Jobs tells of each service that the plan adds, replaces or removes whether it is a job.
func (p *Plan) Jobs(s *state.State) map[string]bool {
	jobs := map[string]bool{}
	for _, key := range p.Gone {
		r := s.Specs.At(key)
		jobs[r.Service] = r.Job
	}
	for _, r := range p.Added {
		jobs[r.Service] = r.Job
	}
	return jobs
}
