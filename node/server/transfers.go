package server

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// getTransfers asks the nodes that are copying this node's packages, and those where an instance of the system waits for its package or its data. A
// node that does not answer is left out, and so are the transfers of other systems.
func (n *Server) getTransfers(r *http.Request) (any, error) {
	s, nodes := n.fsm.State(), n.cfg.Content.Receivers()
	system := systemOf(r.URL.Query().Get("system"))
	ours := n.deploys.proposedPackages(system)
	for _, inst := range s.SystemInstances(system) {
		if inst.Phase == state.Planned || inst.Phase == state.Restoring {
			nodes = append(nodes, inst.Node)
			ours = append(append(ours, inst.CustodyKey()), inst.Spec.Packages()...)
		}
	}
	slices.Sort(nodes)
	all := []api.Transfer{}
	for _, a := range peer.Each(slices.Compact(nodes), func(id string) ([]api.Transfer, error) { return n.transfersTo(r.Context(), id) }) {
		for _, t := range a.Value {
			if t.Node = s.NodeName(a.Node); slices.Contains(ours, t.Of) {
				all = append(all, t)
			}
		}
	}
	return all, nil
}

func (n *deploys) proposedPackages(system string) (trees []string) {
	for key := range n.proposed.Range {
		if req := key.(*api.PlanRequest); systemOf(req.System) == system {
			trees = slices.AppendSeq(trees, maps.Values(req.Packages))
		}
	}
	return trees
}

// handleTransfers serves the call that getTransfers makes to other nodes.
func (n *Server) handleTransfers(ctx context.Context, _ rpc.None) ([]api.Transfer, error) {
	return n.transfersTo(ctx, n.id.ID)
}

func (n *Server) transfersTo(ctx context.Context, node string) ([]api.Transfer, error) {
	all, err := n.cfg.Content.TransfersTo(ctx, node)
	if node == n.id.ID {
		all = append(all, n.cfg.Agent.LocalCopies()...)
		for _, c := range n.cfg.Agent.Replication.Clones() {
			all = append(all, api.Transfer{Kind: api.TransferSnapshot, Of: c.Component, Done: c.Done, Total: c.Total}) // a replica's clone is shown as a snapshot transfer, because it copies a base backup
		}
	}
	return all, err
}
