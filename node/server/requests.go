package server

import (
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

const maxRequestCountPeriods = 100

// requestCountTimeout is how long to wait for a node's request counts. It is long, because the counts matter most when a node is slow.
const requestCountTimeout = 3 * time.Second

// TallyAll adds up the recent request counts of all ingress nodes that answer, and reports whether every node that is up has answered.
func (n *Server) TallyAll(ctx context.Context, q health.TallyQuery) (all health.Tallies, complete bool) {
	all, unheard := n.sumRequestCounts(ctx, q, requestCountTimeout)
	return all, len(unheard) == 0
}

func (n *Server) sumRequestCounts(ctx context.Context, q health.TallyQuery, patience time.Duration) (_ health.Tallies, unheard []string) {
	s, all := n.cluster.State(), health.Tallies{}
	serves := func(id, system string) bool {
		return slices.ContainsFunc(s.Systems.At(system).Ingresses(), func(in state.Ingress) bool { return s.Nodes.At(id).Serves(system, in) })
	}
	nodes := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool {
		for system := range s.Systems.All() {
			if (q.System == "" || q.System == system) && serves(id, system) {
				return false
			}
		}
		return true
	})
	results := rpc.OnEach(ctx, callTally.Within(patience), n.cluster.Present, nodes, q, n.localRequestCounts)
	unheard = slices.DeleteFunc(results.Silent(), func(id string) bool { return n.cluster.WhyUnresponsive(id) != "" })
	answers, _ := results.Split()
	for id, answer := range answers {
		all.Merge(answer, len(q.Ages), func(system string) bool { return serves(id, system) })
	}
	return all, unheard
}

func (n *Server) localRequestCounts(ctx context.Context, q health.TallyQuery) (health.Tallies, error) {
	if len(q.Ages) > maxRequestCountPeriods {
		return nil, &api.Error{Code: api.CodeUsage, Message: "too many periods"}
	}
	return proxy.Home(n.cfg.Dir).Tally(ctx, q)
}
