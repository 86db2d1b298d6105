package server

import (
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/metrics"
	"github.com/isonomia-mesh/isonomia/node/monitor/observe"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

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
	id, err := nodeParam(r, n.cluster)
	if err != nil {
		return nil, err
	}
	s, name, ofCluster := n.cluster.State(), n.cluster.Name, r.URL.Query().Get("cluster") != ""
	if id == n.cluster.Self {
		families, err = n.cfg.Observer.LocalMetrics(r.Context(), ofCluster)
	} else {
		name = s.NodeName(id)
		families, err = n.cfg.Observer.FetchNodeMetrics(r.Context(), id, ofCluster)
	}
	maySee := func(system string) bool { return access.MaySee(r.Context(), s, system) }
	return families.Shown(name, id == n.cluster.Self || s.Nodes.At(id).Server, maySee), err
}

func (n *Server) getNodeTargets(*http.Request) (any, error) {
	return metrics.NodeTargets(n.cluster.State()), nil
}

func (n *Server) getServiceScrapeTargets(r *http.Request) (any, error) {
	s := n.cluster.State()
	shown := visibleSystemFilter(r, s)
	var targets []metrics.Target
	for system := range s.Systems.All() {
		if shown(system) {
			targets = append(targets, n.cfg.Observer.ScrapeTargets(s, system)...)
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
	ctx := r.Context()
	var text []byte
	id, err := nodeParam(r, n.cluster)
	switch system, _, _ := strings.Cut(instance, "/"); {
	case err != nil:
	case !access.MaySee(ctx, n.cluster.State(), system):
		err = observe.NoScrapeTargetError(instance)
	default:
		text, err = n.cfg.Observer.ScrapeService(ctx, id, instance)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", metrics.TextFormat)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(text) // a write error is ignored, because Prometheus notices a broken response
}
