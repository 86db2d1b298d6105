package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/metrics"
	"github.com/isonomia-mesh/isonomia/node/internal/parsed"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

func (n *Server) getNodeTargets(*http.Request) (any, error) {
	return metrics.NodeTargets(n.cluster.State()), nil
}

func (n *Server) getServiceScrapeTargets(r *http.Request) (any, error) {
	s := n.cluster.State()
	shown := visibleSystemFilter(r, s)
	var targets []metrics.Target
	for system := range s.Systems.All() {
		if shown(system) {
			targets = append(targets, metrics.Targets(s, system, n.endpoints.endpointsOf(s, system))...)
		}
	}
	if r.URL.Query().Get("agents") != "" {
		return metrics.ThroughAgents(s, targets), nil
	}
	groups := []api.TargetGroup{}
	for _, t := range targets {
		if g, ok := t.Group(s); ok {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

func (n *Server) getServiceMetrics(w http.ResponseWriter, r *http.Request, instance string) {
	ctx, cancel := context.WithTimeout(r.Context(), scrapeTimeout)
	defer cancel()
	var text []byte
	id, err := n.nodeParam(r)
	switch system, _, _ := strings.Cut(instance, "/"); {
	case err != nil:
	case !access.MaySee(ctx, n.cluster.State(), system):
		err = noScrapeTargetError(instance)
	default:
		text, err = rpc.On(ctx, callServiceMetrics, n.cluster.Present, id, rpc.Text(instance), n.scrapeLocalServiceMetrics)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", metrics.TextFormat)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(text) // a write error is ignored, because Prometheus notices a broken response
}

func (n *Server) scrapeLocalServiceMetrics(ctx context.Context, instance rpc.Text) ([]byte, error) {
	s, name := n.cluster.State(), string(instance)
	system, _, _ := strings.Cut(name, "/")
	for _, t := range metrics.Targets(s, system, n.endpoints.endpointsOf(s, system)) {
		if t.Instance.Node != n.cluster.Self || t.Name(s) != name {
			continue
		}
		text, err := t.Fetch(ctx, n.cfg.Dir, n.cfg.Agent.InstancePorts(t.Instance.Key), peer.MaxBody)
		if err != nil {
			return nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("scrape %s: %v", name, err)}
		}
		return text, nil
	}
	return nil, noScrapeTargetError(name)
}

func noScrapeTargetError(instance string) error {
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the node has no active instance %.200q with metrics", instance), Hint: "See /v1/discovery/services?agents=1."}
}

// metricsEndpointCache caches each system's metrics endpoints, so that service discovery parses a model only once.
type metricsEndpointCache struct {
	mu       sync.Mutex
	bySystem map[string]cachedMetricsEndpoints
}

type cachedMetricsEndpoints struct {
	intent    uint64
	endpoints []metrics.Endpoint
}

func (c *metricsEndpointCache) endpointsOf(s *state.State, system string) []metrics.Endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in, _ := s.Intent(system, s.Systems.At(system).Intent); c.bySystem[system].intent != in.Number {
		found := cachedMetricsEndpoints{intent: in.Number}
		if m, _ := plan.StoredModel(parsed.Model, s, in); m != nil {
			found.endpoints = metrics.Endpoints(m)
		}
		c.bySystem[system] = found
	}
	return c.bySystem[system].endpoints
}
