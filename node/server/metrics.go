package server

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/access"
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
	s, name, cluster := n.known.State(), n.cfg.Name, r.URL.Query().Get("cluster") != ""
	if id == n.id.ID {
		families, err = n.localMetrics(r.Context(), cluster)
	} else {
		name = s.NodeName(id)
		families, err = n.fetchNodeMetrics(r.Context(), id, cluster)
	}
	maySee := func(system string) bool { return access.MaySee(r.Context(), s, system) }
	return families.Shown(name, id == n.id.ID || s.Nodes.At(id).Server, maySee), err
}

func (n *Server) fetchNodeMetrics(ctx context.Context, id string, cluster bool) (metrics.Families, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	b, err := rpc.On(ctx, callMetrics, n.present, id, cluster, n.handleMetrics)
	if err != nil {
		return nil, err
	}
	return metrics.Decode(b)
}

// handleMetrics serves the call that fetchNodeMetrics makes to another node.
func (n *Server) handleMetrics(ctx context.Context, cluster bool) ([]byte, error) {
	families, err := n.localMetrics(ctx, cluster)
	if err != nil {
		return nil, err
	}
	return families.Encode()
}

// localMetrics returns this node's metrics. It adds the cluster's metrics if they are requested, or if this node is the one that reports them.
func (n *Server) localMetrics(ctx context.Context, cluster bool) (metrics.Families, error) {
	s := n.known.State()
	alive := func(id string) bool { return id == n.id.ID || n.cfg.Mesh.Status(id) == mesh.StatusAlive }
	reports := cluster || metrics.Reporter(s, n.fsm.Leader(), alive) == n.id.ID
	reading, _ := n.localUsage(ctx, struct{}{})
	node := metrics.Node{ID: n.id.ID, Version: n.cfg.Version, State: s, Usage: reading, Raft: n.fsm.Stats(), Store: n.cfg.Store.Stats()}
	if n.cfg.Network != nil {
		brief, cancel := context.WithTimeout(ctx, scrapeTimeout/4)
		defer cancel()
		node.Proxy, _ = n.cfg.Network.Stats(brief) // if the proxy does not answer, its metrics are omitted
	}
	for _, id := range memberNodeIDs(s) {
		if id != n.id.ID {
			sample, _ := n.cfg.Mesh.Sample(id)
			node.Peers = append(node.Peers, metrics.Peer{Status: n.cfg.Mesh.Status(id), Relayed: n.cfg.Mesh.Via(id) != "", Sample: sample})
		}
	}
	if !reports || n.known.hasNoState() {
		return metrics.Of(node, nil)
	}
	var systems []string
	for name := range s.Systems.All() {
		systems = append(systems, name)
	}
	seen, _ := n.collectNodeObservations(ctx, s, systems, observePatience)
	return metrics.Of(node, &metrics.Cluster{State: s, Seen: seen})
}
