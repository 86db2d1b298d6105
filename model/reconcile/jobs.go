package reconcile

import (
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// orphanedJobs returns the services whose jobs can never start.
func (d *decision) orphanedJobs(sys state.System, in state.Intent) (services []string) {
	g, _ := d.s.Generation(sys.Name, sys.Generation)
	if neverAdapted := g.Kind == in.Kind; neverAdapted || in.Outcome.Final() {
		return nil
	}
	for _, r := range d.s.InstancesIn(sys.Name, state.Prepared) {
		if plan.IsOrphanedJob(d.s, r) {
			services = append(services, r.Service)
		}
	}
	return services
}

// awaitsOrphanedJob rolls a deployment back if one of its jobs can never start. A manual run is dropped by adapt.
func (d *decision) awaitsOrphanedJob(sys state.System, in state.Intent) bool {
	orphans := d.orphanedJobs(sys, in)
	if len(orphans) == 0 || !mayRollBack(sys, in) {
		return false
	}
	d.rollback(in, state.RolledBack, plan.DescribeOrphanedJob(orphans[0])+": deploy again", state.Fault{})
	return true
}
