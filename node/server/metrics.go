package server

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/metrics"
)

// scrapeTimeout is how long another node may take for its metrics. Prometheus waits 10 s by default.
const scrapeTimeout = 8 * time.Second

func (n *Server) getMetrics(w http.ResponseWriter, r *http.Request) {
	if instance := r.URL.Query().Get("instance"); instance != "" {
		n.getServiceMetrics(w, r, instance)
		return
	}
	families, err := n.gatherRequestedMetrics(r)
	if err != nil {
		writeError(w, err)
		return
	}
	promhttp.HandlerFor(families, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

func (n *Server) gatherRequestedMetrics(r *http.Request) (families metrics.Families, err error) {
	id, err := n.nodeParam(r)
	if err != nil {
		return nil, err
	}
	s, name, ofCluster := n.cluster.State(), n.cluster.Name, r.URL.Query().Get("cluster") != ""
	if id == n.cluster.Self {
		families, err = n.localMetrics(r.Context(), ofCluster)
	} else {
		name = s.NodeName(id)
		families, err = n.fetchNodeMetrics(r.Context(), id, ofCluster)
	}
	maySee := func(system string) bool { return access.MaySee(r.Context(), s, system) }
	return families.Shown(name, id == n.cluster.Self || s.Nodes.At(id).Server, maySee), err
}

func (n *Server) fetchNodeMetrics(ctx context.Context, id string, ofCluster bool) (metrics.Families, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	b, err := rpc.On(ctx, callMetrics, n.cluster.Present, id, ofCluster, n.handleMetrics)
	if err != nil {
		return nil, err
	}
	return metrics.Decode(b)
}

// handleMetrics serves the call that fetchNodeMetrics makes to another node.
func (n *Server) handleMetrics(ctx context.Context, ofCluster bool) ([]byte, error) {
	families, err := n.localMetrics(ctx, ofCluster)
	if err != nil {
		return nil, err
	}
	return families.Encode()
}

// localMetrics returns this node's metrics. It adds the cluster's metrics if they are requested, or if this node is the one that reports them.
func (n *Server) localMetrics(ctx context.Context, ofCluster bool) (metrics.Families, error) {
	s := n.cluster.State()
	alive := func(id string) bool { return id == n.cluster.Self || n.cluster.Mesh.Status(id) == mesh.StatusAlive }
	reports := ofCluster || metrics.Reporter(s, n.cluster.Raft.Leader(), alive) == n.cluster.Self
	reading, _ := n.localUsage(ctx, struct{}{})
	node := metrics.Node{ID: n.cluster.Self, Version: n.cfg.Version, State: s, Usage: reading, Raft: n.cluster.Raft.Stats(), Store: n.cfg.Store.Stats()}
	if n.cfg.Network != nil {
		brief, cancel := context.WithTimeout(ctx, scrapeTimeout/4)
		defer cancel()
		node.Proxy, _ = n.cfg.Network.Stats(brief) // if the proxy does not answer, its metrics are omitted
	}
	for _, id := range cluster.MemberIDs(s) {
		if id != n.cluster.Self {
			sample, _ := n.cluster.Mesh.Sample(id)
			node.Peers = append(node.Peers, metrics.Peer{Status: n.cluster.Mesh.Status(id), Relayed: n.cluster.Mesh.Via(id) != "", Sample: sample})
		}
	}
	if !reports || n.cluster.HasNoState() {
		return metrics.Of(node, nil)
	}
	var systems []string
	for name := range s.Systems.All() {
		systems = append(systems, name)
	}
	seen, _ := n.collectNodeObservations(ctx, s, systems, cluster.ObservePatience)
	return metrics.Of(node, &metrics.Cluster{State: s, Seen: seen})
}
