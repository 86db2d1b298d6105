package server

import (
	"context"
	"net/http"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/metrics"
)

func (n *Server) getNodeTargets(*http.Request) (any, error) {
	return metrics.NodeTargets(n.known.State()), nil
}

func (n *Server) getServiceTargets(r *http.Request) (any, error) {
	s := n.known.State()
	shown, toAsk := shownSystems(r, s), map[string]bool{}
	var targets []metrics.Target
	for system := range s.Systems.All() {
		if shown(system) {
			targets = append(targets, metrics.Targets(s, system, n.endpoints.of(s, system))...)
		}
	}
	for _, t := range targets {
		if t.Direct() {
			toAsk[t.Instance.Node] = true
		}
	}
	ports, _ := gather(r.Context(), n, state.SortedKeys(toAsk), "/instance-ports", struct{}{}, n.ownInstancePorts)
	groups := []api.TargetGroup{}
	for _, t := range targets {
		if g, ok := t.Group(s, ports[t.Instance.Node][t.Instance.Key]); ok {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

// ownInstancePorts returns the ports of the processes on this node, by instance and name.
func (n *Server) ownInstancePorts(context.Context, struct{}) (map[string]map[string]int, error) {
	all := map[string]map[string]int{}
	for key := range n.known.State().Instances.Refs(n.id.ID + "/") {
		if ports := n.cfg.Agent.InstancePorts(key); len(ports) > 0 {
			all[key] = ports
		}
	}
	return all, nil
}

// endpointCache keeps discovery from parsing a model more than once.
type endpointCache struct {
	mu       sync.Mutex
	bySystem map[string]endpointsOf
}

type endpointsOf struct {
	intent    uint64
	endpoints []metrics.Endpoint
}

func (c *endpointCache) of(s *state.State, system string) []metrics.Endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in, _ := s.Intent(system, s.Systems.At(system).Intent); c.bySystem[system].intent != in.Number {
		found := endpointsOf{intent: in.Number}
		if m, _ := plan.StoredModel(ParseModel, s, in); m != nil {
			found.endpoints = metrics.Endpoints(m)
		}
		c.bySystem[system] = found
	}
	return c.bySystem[system].endpoints
}
