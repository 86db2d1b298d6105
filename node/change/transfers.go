package change

import (
	"context"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Transfers asks the nodes that are copying this node's packages, and those where an instance of the system waits for its package or its data. A
// node that does not answer is left out, and so are the transfers of other systems.
func (n *Deployer) Transfers(ctx context.Context, system string) []api.Transfer {
	s, nodes := n.Cluster.Raft.State(), n.Content.Receivers()
	ours := n.proposedPackages(system)
	for _, inst := range s.SystemInstances(system) {
		if inst.Phase == state.Planned || inst.Phase == state.Restoring {
			nodes = append(nodes, inst.Node)
			ours = append(append(ours, inst.CustodyKey()), inst.Spec.Packages()...)
		}
	}
	if s.Tasks.At(system).IsCopying() {
		nodes, ours = append(nodes, n.Cluster.Raft.Leader()), append(ours, system)
	}
	slices.Sort(nodes)
	all := []api.Transfer{}
	for _, a := range rpc.Each(slices.Compact(nodes), func(id string) ([]api.Transfer, error) { return n.transfersTo(ctx, id) }) {
		for _, t := range a.Value {
			if t.Node = s.NodeName(a.Node); slices.Contains(ours, t.Of) {
				all = append(all, t)
			}
		}
	}
	return all
}

func (n *Deployer) proposedPackages(system string) (trees []string) {
	for key := range n.proposed.Range {
		if req := key.(*api.PlanRequest); cluster.SystemOf(req.System) == system {
			trees = slices.AppendSeq(trees, maps.Values(req.Packages))
		}
	}
	return trees
}

// handleTransfers serves the call that Transfers makes to other nodes.
func (n *Deployer) handleTransfers(ctx context.Context, _ rpc.None) ([]api.Transfer, error) {
	return n.transfersTo(ctx, n.Cluster.Self)
}

func (n *Deployer) transfersTo(ctx context.Context, node string) ([]api.Transfer, error) {
	all, err := n.Content.TransfersTo(ctx, node)
	if node == n.Cluster.Self {
		all = append(all, n.Agent.LocalCopies()...)
		for _, progress := range n.copying.Range {
			all = append(all, progress.(func() api.Transfer)())
		}
		for _, c := range n.Agent.Replication.Clones() {
			all = append(all, api.Transfer{Kind: api.TransferSnapshot, Of: c.Component, Done: c.Done, Total: c.Total}) // a replica's clone is shown as a snapshot transfer, because it copies a base backup
		}
	}
	return all, err
}
