package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// jobsUnableToStartOnNode returns the services whose jobs cannot start where they were placed (see plan.IsOrphanedJob).
func (d *decision) jobsUnableToStartOnNode(sys state.System, in state.Intent) (services []string) {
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

// rollBackIfJobHasNoNode rolls a deployment back if replanning has found no node for one of its jobs. Replanning itself drops a manually started run.
func (d *decision) rollBackIfJobHasNoNode(sys state.System, in state.Intent) bool {
	orphans := d.jobsUnableToStartOnNode(sys, in)
	if len(orphans) == 0 || !mayRollBack(sys, in) {
		return false
	}
	d.rollback(in, state.RolledBack, plan.DescribeOrphanedJob(orphans[0])+": deploy again", state.Fault{})
	return true
}

// rollBackIfDataCopySourceLost rolls a deployment back if it copies data to a renamed or converted service, and the source's node has failed. The
// former service still has its replicas and snapshots, so it can then fail over as usual. Nothing has been written under the new name yet.
func (d *decision) rollBackIfDataCopySourceLost(sys state.System, in state.Intent) bool {
	if in.Outcome.Final() {
		return false
	}
	for r := range d.s.SystemRefs(sys.Name) {
		if r.Obsolete || !r.Managed {
			continue
		}
		source := d.s.ConversionSource(r.InstanceSpec)
		if source == "" || !needsFailover(d.s, source) {
			continue
		}
		_, former, _ := state.SplitCustodyKey(source)
		why := fmt.Sprintf("the node of %s went down before the data was copied to %s", former, r.Service)
		if !mayRollBack(sys, in) {
			d.stuck(sys, in, fmt.Sprintf("%s: start that node, or deploy the model with %s again so that the service can fail over", why, former))
			return false
		}
		d.rollback(in, state.RolledBack, fmt.Sprintf("%s: deploy again once %s runs", why, former), state.Fault{})
		return true
	}
	return false
}

// needsFailover reports whether a component's data is unreadable until its service has failed over to another copy.
func needsFailover(s *state.State, component string) bool {
	node, all := s.Custody.At(component).Node, s.Replication.At(component)
	return !s.IsMember(node) || s.Nodes.At(node).Down || all.Promoting || all.Behind
}
