package server

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (n *Server) ownProxy(ctx context.Context, _ struct{}) (health.Proxy, error) {
	if n.cfg.Network == nil {
		return health.Proxy{}, nil
	}
	return n.cfg.Network.Status(ctx), nil
}

// askProxies asks the nodes that are up, and have instances or serve an ingress.
func (n *Server) askProxies(ctx context.Context, s *state.State) (proxies map[string]health.Proxy, missing map[string]string) {
	if s.Version < state.NetworkVersion {
		return nil, nil
	}
	var ingresses []state.Ingress
	for _, sys := range s.Systems.All() {
		ingresses = append(ingresses, sys.Ingresses()...)
	}
	concerned := func(id string) bool {
		for range s.Instances.Refs(id + "/") {
			return true
		}
		return slices.ContainsFunc(ingresses, func(in state.Ingress) bool { return in.ServedBy(s.Nodes.At(id)) })
	}
	nodes := slices.DeleteFunc(presentNodes(s), func(id string) bool { return !concerned(id) || n.whyGone(id) != "" })
	return callProxy.OnEach(ctx, n.present, nodes, struct{}{}, n.ownProxy).Split()
}
