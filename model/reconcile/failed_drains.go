package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// undoFailedDrain ends the drain of a node if one of its services has come up nowhere else, and the adaptation p has no further node for it. It
// returns the adaptation to propose, in which that service goes back.
func (d *decision) undoFailedDrain(in state.Intent, p diff.Plan, justDown []string) diff.Plan {
	for _, r := range plan.FailedMoves(d.s, in.System) {
		if !d.s.Nodes.At(r.Move.From).Draining || movesOn(p, r) {
			continue
		}
		undone := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Draining = false; return n }, r.Move.From)
		back, diags := d.v.Memory.Repair(d.v.parser(), undone, in, justDown)
		needsItForTakeOver := r.Phase == state.Lost && !d.isAnyNodeAccepting()
		if diags.HasErrors() || !movesOn(back, r) && !needsItForTakeOver {
			continue
		}
		d.proposeAndAssume(state.DrainNode{ID: r.Move.From, Failure: d.describeFailedMove(r)})
		return back
	}
	return p
}

func (d *decision) isAnyNodeAccepting() bool {
	for _, n := range d.s.Nodes.All() {
		if n.Takes() {
			return true
		}
	}
	return false
}

func movesOn(p diff.Plan, r state.Instance) bool {
	return slices.Contains(p.Gone, r.Key) && slices.ContainsFunc(p.Added, func(o state.InstanceSpec) bool { return o.Service == r.Service && o.Node != r.Node })
}

func (d *decision) describeFailedMove(r state.Instance) state.DrainFailure {
	var nodes []string
	for _, id := range append(slices.Clip(r.Move.Tried), r.Node) {
		nodes = append(nodes, d.s.NodeName(id))
	}
	return state.DrainFailure{System: r.System, Reason: fmt.Sprintf("%s did not come up on %s: %s", r.Service, strings.Join(nodes, " or "), r.Reason)}
}

func failedMoveKeys(s *state.State, system string) (keys []string) {
	for _, r := range plan.FailedMoves(s, system) {
		keys = append(keys, r.Key)
	}
	return keys
}
