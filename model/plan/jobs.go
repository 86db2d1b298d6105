package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Jobs says what a composition does with the jobs of its model.
type Jobs int

// Values of Jobs.
const (
	JobsStay Jobs = iota // jobs that have run stay as they are
	JobsRun              // for a deployment: each job runs once
	JobsGone             // for a rollback: no job runs
)

// Deployment composes the manifest of a deployment. If the deployment changes any service, all its jobs run.
func (in Compose) Deployment() (diff.Manifest, config.Diagnostics) {
	in = in.runningFinishedAgain()
	in.Jobs = JobsRun
	m, diags := in.Run()
	if diags.HasErrors() {
		return m, diags
	}
	more := in.restartedWith(m)
	if len(more) == 0 || diff.Diff(in.State, in.System, m).KeepsServices() {
		return m, diags
	}
	if in.NoStart {
		return in.halting(more).Run()
	}
	in.Restart = in.Restart.with(more...)
	return in.Run()
}

// halting returns in with these services stopped too.
func (in Compose) halting(services []string) Compose {
	halts := map[string]bool{}
	maps.Copy(halts, in.Halt)
	for _, name := range services {
		halts[name] = true
	}
	in.Halt = halts
	return in
}

// restartedWith returns the unchanged services that a deployment of m starts anew: its jobs, and those that restart with a replaced container.
// A deployment that starts nothing leaves its jobs alone, and only stops the others, as Docker does.
func (in Compose) restartedWith(m diff.Manifest) (names []string) {
	isReplaced := map[string]bool{}
	for _, r := range m.Instances {
		if !in.State.Instances.Has(r.Key) {
			old, isDeployed := query.WantedInstance(in.State, in.System, r.Service)
			isReplaced[r.Service] = isDeployed && !isSameContainer(old, r)
		}
	}
	for _, s := range in.Model.Services {
		follows := slices.ContainsFunc(s.RestartWith, func(name string) bool { return isReplaced[name] })
		if s.Type == types.Job {
			follows = !in.NoStart
		}
		if follows && in.isAbout(s.Name) && !in.Restart.names(s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}

// settleJob handles a job that this composition does not run: it keeps, renews or drops its existing instances. It reports whether s is such a job.
func (c *composer) settleJob(s *config.Service) bool {
	if s.Type != types.Job || c.in.Jobs == JobsRun && c.in.isAbout(s.Name) || c.in.Restart.names(s.Name) {
		return false
	}
	placed := c.where[s.Name]
	c.where[s.Name] = nil
	keep := func(r *state.InstanceSpec) {
		c.instances[s.Name][r.Slot()] = r
		c.where[s.Name] = append(c.where[s.Name], r.Node)
	}
	for _, old := range c.in.State.ServiceInstances(c.in.System, s.Name) {
		if !old.Job || old.Obsolete || c.in.Jobs == JobsGone && !outlastsRollback(old) {
			continue
		}
		// A deployment would wait for a Compose job that it is not about, or fail with it. So the job is stopped, unless it has begun.
		isCompose := c.in.Model.FollowsDocker(s)
		isLeftOut := !c.in.Adapt && !old.Phase.Alive()
		if isCompose && (c.in.Halt[s.Name] || isLeftOut) && old.Phase != state.Done {
			old.Halted = cmp.Or(old.Halted, asked)
		}
		goesOn := c.in.Adapt && !isAbandonedRun(c.in.State, old) || !c.in.Adapt && isCompose
		if node := c.nodeForOrphan(s, old, placed); node != "" {
			c.restarts[state.Slot{Service: s.Name, Node: node}] = old.Spec.Restarted // it is the same run
			keep(c.resolveInstance(s, node, 0))
		} else if old.Phase == state.Done || goesOn {
			keep(&old.InstanceSpec)
		}
	}
	return true
}

// keepEndedJob makes r the instance that it would replace, if that job has ended, its container is unchanged, and the deployment starts nothing. A
// job's key changes with each restart of a dependency.
func (c *composer) keepEndedJob(r *state.InstanceSpec) {
	if !c.in.NoStart || !r.Job {
		return
	}
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		if outlastsRollback(*old) && old.Index == r.Index && old.Spec.Launch.Container.Layer == r.Spec.Launch.Container.Layer {
			*r = old.InstanceSpec
		}
	}
}

// nodeForOrphan returns on which of the placed nodes a job is composed anew; "" if it is not orphaned, or can run on none.
func (c *composer) nodeForOrphan(s *config.Service, old state.Instance, placed []string) string {
	if !c.in.Adapt || !IsOrphanedJob(c.in.State, old) {
		return ""
	}
	for _, target := range s.DependsOn {
		if len(c.where[target]) == 0 {
			return ""
		}
	}
	placed = slices.DeleteFunc(slices.Clone(placed), func(id string) bool { return c.in.State.Nodes.At(id).Down })
	if slices.Contains(placed, old.Node) {
		return old.Node
	}
	for _, id := range placed {
		if c.currentInstance(s.Name, id) == nil && !slices.Contains(c.where[s.Name], id) {
			return id
		}
	}
	return ""
}

// IsOrphanedJob reports whether a job has not begun, and cannot as it is: its node is lost, or it waits for a dependency at the
// place that this has left. An adaptation leaves all other jobs as they are, so that none runs twice.
func IsOrphanedJob(s *state.State, r state.Instance) bool {
	isGone := func(on string) bool {
		dependency, ok := s.Dependency(on)
		return !ok || dependency.Obsolete && !dependency.Phase.Alive()
	}
	switch {
	case !r.Job || r.Obsolete:
		return false
	case r.Phase == state.Lost:
		return !awaitsPromotion(s, r)
	}
	return r.Phase == state.Prepared && slices.ContainsFunc(r.DependsOn, isGone)
}

// awaitsPromotion reports whether a database of a lost job is about to fail over from its node. The job may have to go with it.
func awaitsPromotion(s *state.State, r state.Instance) bool {
	isUp := func(id string) bool { return !s.Nodes.At(id).Down }
	return slices.ContainsFunc(r.DependsOn, func(on string) bool {
		dependency, _ := s.Dependency(on)
		all := s.Replication.At(dependency.DataKey())
		return all.Primary == r.Node && s.PolicyOf(dependency.DataKey()).FailsOver() && slices.ContainsFunc(all.Nodes(state.Sync), isUp)
	})
}

// DescribeOrphanedJob says what became of such a job if no node could run it.
func DescribeOrphanedJob(service string) string {
	return service + " did not run, because the node of the job, or of a service that the job needs, became unavailable"
}

// isAbandonedRun reports whether an orphaned job may be dropped. That of a deployment may not: services would start without it.
func isAbandonedRun(s *state.State, r state.Instance) bool {
	isManual := r.Run.Open() || !s.AwaitsJobs(r.System)
	return isManual && IsOrphanedJob(s, r)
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

// outlastsRollback reports whether r is a Compose job that has nothing left to do. Like any finished container, it keeps its exit code, log and files.
func outlastsRollback(r state.Instance) bool {
	return r.IsComposeJob() && !r.Obsolete && (r.Phase == state.Done || r.Rests())
}

// jobsThatOutlastRollback returns the present instances that stay beside those of a rollback to an intent with the model m.
func jobsThatOutlastRollback(s *state.State, in state.Intent, m *config.Model) (jobs []state.InstanceSpec) {
	for r := range s.SystemRefs(in.System) {
		if job := m.Service(r.Service); job != nil && job.Type == types.Job && outlastsRollback(*r) && !slices.Contains(in.Excluded, r.Service) {
			jobs = append(jobs, r.InstanceSpec)
		}
	}
	return jobs
}

// JobsOf tells of each service that the plan adds, replaces or removes whether it is a job.
func JobsOf(p *diff.Plan, s *state.State) map[string]bool {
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
