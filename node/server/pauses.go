package server

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const instancesWithFilesTimeout = 2 * time.Second

// checkWhichReplacedHaveFiles asks the nodes which of the instances that a plan replaces have data files. State does not record that.
func (n *deploys) checkWhichReplacedHaveFiles(ctx context.Context, s *state.State, p *plan.Plan) {
	if !slices.ContainsFunc(p.Changes, func(c plan.Change) bool { return c.Action == plan.ActRestart && c.Pause == "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout(n.fsm, instancesWithFilesTimeout))
	defer cancel()
	byNode := map[string][]string{}
	for _, key := range p.Gone {
		if node := s.Instances.At(key).Node; !s.Nodes.At(node).Down {
			byNode[node] = append(byNode[node], key)
		}
	}
	hasFiles := map[string]bool{}
	for _, a := range peer.Each(state.SortedKeys(byNode), func(id string) ([]string, error) {
		return rpc.On(ctx, callInstancesWithFiles, n.nodes, id, byNode[id], n.instancesWithFiles)
	}) {
		for _, key := range byNode[a.Node] { // if the node does not answer, assume files if the instance could not run beside its predecessor either
			hasFiles[key] = slices.Contains(a.Value, key) || a.Err != nil && s.Instances.At(key).Alone
		}
	}
	p.ExplainPauses(s, hasFiles)
}

func (n *deploys) instancesWithFiles(_ context.Context, keys []string) (found []string, _ error) {
	s := n.fsm.State()
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		if r := s.Instances.At(key); r.Node == n.id.ID && n.hasFiles(r.InstanceSpec) {
			found = append(found, key)
		}
	}
	return found, nil
}
