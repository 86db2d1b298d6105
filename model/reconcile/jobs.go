package reconcile

import (
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// orphanedJobs returns the services whose jobs cannot start as they are.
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

// awaitsOrphanedJob rolls a deployment back if adapt has found no node for one of its jobs. A manual run is dropped by adapt.
func (d *decision) awaitsOrphanedJob(sys state.System, in state.Intent) bool {
	orphans := d.orphanedJobs(sys, in)
	if len(orphans) == 0 || !mayRollBack(sys, in) {
		return false
	}
	d.rollback(in, state.RolledBack, plan.DescribeOrphanedJob(orphans[0])+": deploy again", state.Fault{})
	return true
}
