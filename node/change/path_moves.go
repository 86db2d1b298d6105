package change

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkHostPathMoves refuses a plan that takes containers to a node whose copy of their host path is outdated, because no files move with them.
func (n *Deployer) checkHostPathMoves(ctx context.Context, s *state.State, req api.PlanRequest, p *diff.Plan) error {
	var moved []state.InstanceSpec
	var places []pathOnNode
	for _, r := range p.Added {
		from := s.Custody.At(r.CustodyKey()).Node
		isRestored := r.Spec.Timeline != s.Custody.At(r.CustodyKey()).Timeline
		if r.Spec.HostPath != "" && r.Managed && from != "" && from != r.Node && !isRestored && !policyAfter(s, p, r.Service).SharedPath {
			moved, places = append(moved, r), append(places, pathOnNode{r.Spec.HostPath, from}, pathOnNode{r.Spec.HostPath, r.Node})
		}
	}
	sizes := n.measureOnNodes(ctx, s, places)
	for _, r := range moved {
		name, from := r.Spec.HostPath, s.Custody.At(r.CustodyKey()).Node
		present, isPresentKnown := sizes[pathOnNode{name, from}]
		next, isNextKnown := sizes[pathOnNode{name, r.Node}]
		isCompared := isPresentKnown && isNextKnown && !next.Partial
		isOutdated := isCompared && next.IsBehind(present)
		problem := fmt.Sprintf("%s on %s has older or fewer files than on %s, and a host path does not move with its services", name, s.NodeName(r.Node), s.NodeName(from))
		if !isOutdated {
			if isCompared && !present.Partial {
				continue
			}
			problem = fmt.Sprintf("%s on %s could not be compared with its latest files on %s, and a host path does not move with its services", name, s.NodeName(r.Node), s.NodeName(from))
		}
		if (isOutdated || req.Kind == state.KindRollback) && !req.AbandonVolumes { // a user who sets a new node has probably copied the files, but a rollback finds those that were left
			return &api.Error{Code: api.CodeConflict, Message: problem,
				Hint: "Stop the services, and copy the files first. To continue with the files that are there, add --abandon-volumes, which deletes nothing."}
		}
		p.Warnings = append(p.Warnings, problem)
	}
	return nil
}
