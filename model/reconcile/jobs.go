package reconcile

import (
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// orphanedJob ends the wait for a job that can never start: it rolls a deployment back, and drops a manual run.
func (d *decision) orphanedJob(sys state.System, in state.Intent) bool {
	if g, _ := d.s.Generation(sys.Name, sys.Generation); in.Outcome.Final() || g.Kind == in.Kind {
		return false
	}
	for _, r := range d.s.InstancesIn(sys.Name, state.Prepared) {
		if !plan.IsOrphanedJob(d.s, r) {
			continue
		}
		if mayRollBack(sys, in) {
			d.rollback(in, state.RolledBack, plan.DescribeOrphanedJob(r.Service)+": deploy again", state.Fault{})
			return true
		}
		// adapt would not notice that a dependency has stopped.
		if p, diags := plan.Repair(d.v.parser(), d.s, in, d.justDown()); !diags.HasErrors() && !p.Empty() {
			d.proposeAdaptation(in, p)
			return true
		}
	}
	return false
}
