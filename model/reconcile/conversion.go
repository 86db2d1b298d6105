package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// rollBackIfConversionSourceLost rolls a deployment back if it copies data to a renamed or converted service, and the source's node has failed. The
// former service still has its replicas and snapshots, so it can then fail over as usual. Nothing has been written under the new name yet.
func (d *decision) rollBackIfConversionSourceLost(sys state.System, in state.Intent) bool {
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
