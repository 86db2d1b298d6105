package reconcile

import (
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// orphanedJobs returns the services whose jobs cannot start where they were placed (see plan.IsOrphanedJob).
func (d *decision) orphanedJobs(sys state.System, in state.Intent) (services []string) {
	if in.Outcome.Final() {
		return nil
	}
	waiting := d.s.InstancesIn(sys.Name, state.Lost)
	g, _ := d.s.Generation(sys.Name, sys.Generation)
	if wasAdapted := g.Kind != in.Kind; wasAdapted {
		waiting = append(waiting, d.s.InstancesIn(sys.Name, state.Prepared)...)
	}
	for _, r := range waiting {
		if plan.IsOrphanedJob(d.s, r) {
			services = append(services, r.Service)
		}
	}
	return services
}

// rollBackIfJobOrphaned rolls a deployment back if adapt has found no node for one of its jobs. adapt itself drops a manually started run.
func (d *decision) rollBackIfJobOrphaned(sys state.System, in state.Intent) bool {
	orphans := d.orphanedJobs(sys, in)
	if len(orphans) == 0 || !mayRollBack(sys, in) {
		return false
	}
	d.rollback(in, state.RolledBack, plan.DescribeOrphanedJob(orphans[0])+": deploy again", state.Fault{})
	return true
}
