package ingress

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// SetUnbound tells the server which ingress ports could not be bound, so that its health check can report them.
func (s *Server) SetUnbound(ports []state.Obstacle) { s.unbound.Store(&ports) }

// SetLacking tells the server which hosts have a certificate in the cluster that this node does not have yet.
func (s *Server) SetLacking(hosts []string) { s.lacking.Store(new(routing.KeyObstacles(hosts))) }

func (x *httpExchange) answerHealthCheck() {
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
	x.reply(status, plainTextContentType, string(verdict)+"\n")
}

// CutOff describes each site whose health check fails because this node cannot reach the site's instances.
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
