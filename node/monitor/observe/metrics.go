package observe

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/metrics"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// scrapeTimeout is how long another node may take for its metrics. Prometheus waits 10 s by default.
const scrapeTimeout = 8 * time.Second

func (n *Observer) FetchNodeMetrics(ctx context.Context, id string, ofCluster bool) (metrics.Families, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	b, err := rpc.On(ctx, callMetrics, n.Cluster.Present, id, ofCluster, n.handleMetrics)
	if err != nil {
		return nil, err
	}
	return metrics.Decode(b)
}

// handleMetrics serves the call that FetchNodeMetrics makes to another node.
func (n *Observer) handleMetrics(ctx context.Context, ofCluster bool) ([]byte, error) {
	families, err := n.LocalMetrics(ctx, ofCluster)
	if err != nil {
		return nil, err
	}
	return families.Encode()
}

// LocalMetrics returns this node's metrics. It adds the cluster's metrics if they are requested, or if this node is the one that reports them.
func (n *Observer) LocalMetrics(ctx context.Context, ofCluster bool) (metrics.Families, error) {
	s := n.Cluster.State()
	alive := func(id string) bool { return id == n.Cluster.Self || n.Cluster.Mesh.Status(id) == mesh.StatusAlive }
	reports := ofCluster || metrics.Reporter(s, n.Cluster.Raft.Leader(), alive) == n.Cluster.Self
	reading, _ := n.localUsage(ctx, struct{}{})
	node := metrics.Node{ID: n.Cluster.Self, Version: n.Version, State: s, Usage: reading, Raft: n.Cluster.Raft.Stats(), Store: n.Store.Stats(), Logs: n.Agent.LogReports()}
	brief, cancel := context.WithTimeout(ctx, scrapeTimeout/4)
	defer cancel()
	node.Proxy, _ = n.Network.Stats(brief) // if the proxy does not answer, its metrics are omitted
	for _, id := range cluster.MemberIDs(s) {
		if id != n.Cluster.Self {
			sample, _ := n.Cluster.Mesh.Sample(id)
			node.Peers = append(node.Peers, metrics.Peer{Status: n.Cluster.Mesh.Status(id), Relayed: n.Cluster.Mesh.Via(id) != "", Sample: sample})
		}
	}
	if !reports || n.Cluster.HasNoState() {
		return metrics.Of(node, nil)
	}
	seen, _ := n.Collect(ctx, s, SystemNames(s), cluster.ObservePatience)
	return metrics.Of(node, &metrics.Cluster{State: s, Seen: seen})
}

// ScrapeTargets returns the instances of a system that have metrics.
func (n *Observer) ScrapeTargets(s *state.State, system string) []metrics.Target {
	return metrics.Targets(s, system, n.endpoints.endpointsOf(s, system))
}

// ScrapeService fetches the metrics of an instance through its node.
func (n *Observer) ScrapeService(ctx context.Context, node, instance string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	return rpc.On(ctx, callServiceMetrics, n.Cluster.Present, node, rpc.Text(instance), n.scrapeLocalServiceMetrics)
}

func (n *Observer) scrapeLocalServiceMetrics(ctx context.Context, instance rpc.Text) ([]byte, error) {
	s, name := n.Cluster.State(), string(instance)
	system, _, _ := strings.Cut(name, "/")
	for _, t := range n.ScrapeTargets(s, system) {
		if t.Instance.Node != n.Cluster.Self || t.Name(s) != name {
			continue
		}
		text, err := t.Fetch(ctx, n.Dir, n.Agent.InstancePorts(t.Instance.Key), rpc.MaxBody)
		if err != nil {
			return nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("scrape %s: %v", name, err)}
		}
		return text, nil
	}
	return nil, NoScrapeTargetError(name)
}

func NoScrapeTargetError(instance string) error {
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
	if c.bySystem == nil {
		c.bySystem = map[string]cachedMetricsEndpoints{}
	}
	if in, _ := s.Intent(system, s.Systems.At(system).Intent); c.bySystem[system].intent != in.Number {
		found := cachedMetricsEndpoints{intent: in.Number}
		if m, _ := plan.StoredModel(parsed.Model, s, in); m != nil {
			found.endpoints = metrics.Endpoints(m)
		}
		c.bySystem[system] = found
	}
	return c.bySystem[system].endpoints
}
