package server

import (
	"context"
	"net/http"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// maxWays bounds the nodes that are asked by which way their addresses go.
const maxWays = 100

// ways asks nodes how their addresses route connections, and returns the answers by node id and port. A node that does
// not answer in time is left out.
func (n *Server) ways(ctx context.Context, s *state.State) map[string]map[int]keeper.AddressStatus {
	var have []string
	for id, node := range s.Nodes.All() {
		if !node.Down && len(have) < maxWays && hasAddress(s, id) {
			have = append(have, id)
		}
	}
	out := map[string]map[int]keeper.AddressStatus{}
	for _, a := range rpc.OnEach(ctx, callAddresses, n.cluster.All, have, rpc.None{}, n.ownAddresses) {
		if a.Err != nil {
			n.cfg.Log.Debug("cannot ask another node about the ports of its services", "node", a.Node, "err", a.Err)
		}
		out[a.Node] = map[int]keeper.AddressStatus{}
		for _, st := range a.Value {
			out[a.Node][st.Port] = st
		}
	}
	return out
}

func (n *Server) ownAddresses(ctx context.Context, _ rpc.None) ([]keeper.AddressStatus, error) {
	return n.cfg.Agent.Addresses(ctx)
}

func hasAddress(s *state.State, node string) bool {
	for _, r := range s.Instances.Prefix(node + "/") {
		if r.Spec.Floating {
			return true
		}
	}
	return false
}

// getMembers lists the members, and says which of them relay connections.
func (n *Server) getMembers(r *http.Request) (any, error) {
	out := n.members.list()
	n.members.addRoundTripsAndClockOffsets(r.Context(), out.Members)
	ways := n.ways(r.Context(), n.cluster.State())
	for i, m := range out.Members {
		out.Members[i].Relays = view.Relayed(ways[m.ID])
	}
	return out, nil
}
