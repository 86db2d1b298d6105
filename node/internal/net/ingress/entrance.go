package ingress

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// HealthPath tells a balancer whether to send visitors to this node.
const HealthPath = routing.HealthPath

// SetUnbound says which of its ports the ingress lacks.
func (s *Server) SetUnbound(ports []state.Obstacle) { s.unbound.Store(&ports) }

// SetLacking names the hosts for which the cluster has a certificate, and this node has none.
func (s *Server) SetLacking(hosts []string) { s.lacking.Store(new(routing.KeyObstacles(hosts))) }

// replyHealth judges the node for the request's host. With another host, it does so for all sites.
func (x *exchange) replyHealth() {
	index, status := x.server.sites.Load(), http.StatusOK
	sites, host := index.all, ""
	if found, name := index.find(x.entry.Host); found != nil {
		sites, host = []routing.Site{found.Site}, name
	}
	open, verdict := routing.Unhindered(sites, host, slices.Concat(*x.server.unbound.Load(), *x.server.lacking.Load()))
	if verdict == routing.EntranceOpen {
		verdict = x.server.balancer.dialer.Entrance(x.ctx, open)
	}
	if verdict != routing.EntranceOpen {
		status = http.StatusServiceUnavailable
	}
	x.Header().Set("Cache-Control", "no-store")
	x.reply(status, plainText, string(verdict)+"\n")
}

// CutOff returns an obstacle for each site whose health path fails because this node does not reach its instances.
func (s *Server) CutOff(ctx context.Context) (obstacles []state.Obstacle) {
	sites := s.sites.Load().all
	verdicts := make([]routing.Entrance, len(sites))
	var checks sync.WaitGroup
	for i := range sites {
		checks.Go(func() { verdicts[i] = s.balancer.dialer.Entrance(ctx, sites[i:i+1]) })
	}
	checks.Wait()
	for i, verdict := range verdicts {
		if verdict == routing.EntranceCutOff {
			obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleCutOff, Host: sites[i].Hosts[0]})
		}
	}
	return obstacles
}
