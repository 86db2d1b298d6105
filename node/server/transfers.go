package server

import (
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// getTransfers asks the nodes that take a copy of this node's packages, and those where an instance of the system waits
// for its package or its state. A node that does not answer is left out.
func (n *Server) getTransfers(r *http.Request) (any, error) {
	s, nodes := n.fsm.State(), n.cfg.Content.Receivers()
	for _, inst := range s.SystemInstances(systemOf(r.URL.Query().Get("system"))) {
		if inst.Phase == state.Planned || inst.Phase == state.Restoring {
			nodes = append(nodes, inst.Node)
		}
	}
	slices.Sort(nodes)
	all := []api.Transfer{}
	for _, a := range peer.Each(slices.Compact(nodes), func(id string) ([]api.Transfer, error) { return n.cfg.Content.TransfersTo(r.Context(), id) }) {
		for _, t := range a.Value {
			t.Node = s.NodeName(a.Node)
			all = append(all, t)
		}
	}
	return all, nil
}

// handleTransfers is the other side of getTransfers.
func (n *Server) handleTransfers(r *http.Request) (any, error) {
	return n.cfg.Content.TransfersTo(r.Context(), n.id.ID)
}
