package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// rollBackRefusedRestart returns to the running instances if a node cannot prepare the successor of one of them: see state.RollbackOfRestart.
func (d *decision) rollBackRefusedRestart(sys state.System, in state.Intent, failed []state.Instance) bool {
	restart, isPending := state.FirstPendingRestart(d.s, sys.Name)
	i := slices.IndexFunc(failed, func(r state.Instance) bool { return isFailedService(r) && r.First >= restart.Number })
	if !isPending || i < 0 || in.Outcome.Final() {
		return false
	}
	r, memo := failed[i], "refused restart "+sys.Name
	print := d.nodesPrint(sys) + r.Key
	if d.old.Composed[memo] != print {
		if p, ok := plan.UndoingRestarts(d.v.parser(), d.s, in, restart.Number, r); ok {
			d.propose(p, diff.Draft{Kind: state.KindAuto, Intent: in.Number, By: restart.By, Origin: in.Origin,
				Why: fmt.Sprintf("%s on %s: %s", r.Service, d.s.NodeName(r.Node), r.Reason)})
			return true
		}
	}
	d.next.Composed[memo] = print
	return false
}
