package server

import (
	"context"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/machine"
	"github.com/isonomia-mesh/isonomia/node/internal/net/visitors"
)

func (n *Server) ownProxy(ctx context.Context, _ struct{}) (health.Proxy, error) {
	if n.cfg.Network == nil {
		return health.Proxy{}, nil
	}
	status := n.cfg.Network.Status(ctx)
	status.Firewall = machine.Firewall()
	return status, nil
}

// fetchProxyStatuses asks for the proxy's status on each node that is up, and has instances or serves an ingress.
func (n *Server) fetchProxyStatuses(ctx context.Context, s *state.State) (proxies map[string]health.Proxy, missing map[string]string) {
	concerned := func(id string) bool {
		for range s.Instances.Refs(id + "/") {
			return true
		}
		return visitors.Serves(s, id)
	}
	nodes := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool { return !concerned(id) || n.cluster.WhyUnresponsive(id) != "" })
	return n.fetchProxyStatusesOf(ctx, s, nodes)
}

// fetchProxyStatusesOf asks the given nodes for their proxy's status. It adds the proxies that serve an ingress while their agents are down.
func (n *Server) fetchProxyStatusesOf(ctx context.Context, s *state.State, nodes []string) (proxies map[string]health.Proxy, missing map[string]string) {
	gone := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool {
		node := s.Nodes.At(id)
		return n.cluster.WhyUnresponsive(id) == "" || node.Off || !node.Down && n.cluster.Raft.Leader() != "" || !visitors.Serves(s, id)
	})
	alone := make([]bool, len(gone))
	var knocks sync.WaitGroup
	for i, id := range gone {
		knocks.Go(func() { alone[i] = n.visitors.ServesAlone(ctx, s, id) })
	}
	proxies, missing = rpc.OnEach(ctx, callProxy, n.cluster.Present, nodes, struct{}{}, n.ownProxy).Split()
	knocks.Wait()
	for i, id := range gone {
		if alone[i] {
			proxies[id] = health.Proxy{Alone: true}
		}
	}
	return proxies, missing
}
