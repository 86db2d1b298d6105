package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// orphanedJob rolls a deployment back if one of its jobs can never start. An adaptation leaves jobs as they are, so that
// none runs twice; one that has yet to begin then waits for a dependency at the place that it has left.
func (d *decision) orphanedJob(sys state.System, in state.Intent) bool {
	if g, _ := d.s.Generation(sys.Name, sys.Generation); !mayRollBack(sys, in) || g.Kind == in.Kind {
		return false
	}
	isGone := func(on string) bool {
		dependency, ok := d.s.Dependency(on)
		return !ok || dependency.Obsolete && !dependency.Phase.Alive()
	}
	for _, r := range d.s.InstancesIn(sys.Name, state.Prepared) {
		if r.Job && !r.Obsolete && slices.ContainsFunc(r.DependsOn, isGone) {
			why := fmt.Sprintf("%s did not run, because a service that it needs left its node first: deploy again", r.Service)
			d.rollback(in, state.RolledBack, why, state.Fault{})
			return true
		}
	}
	return false
}
