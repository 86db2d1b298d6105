package server

import (
	"context"
	"net/http"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// postWhatIf predicts what would happen if nodes were down or drained. It runs the leader's planning code on a State that marks them so, unless the
// quorum would be lost.
func (n *Server) postWhatIf(r *http.Request) (any, error) {
	req, err := decode[api.WhatIfRequest](r)
	if err != nil {
		return nil, err
	}
	s, err := n.cluster.Read(r.Context())
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, name := range req.Nodes {
		node, err := cluster.MemberNamed(s, name)
		if err != nil {
			return nil, err
		}
		ids = append(ids, node.ID)
	}
	then := plan.WithNodes(s, func(m state.Node) state.Node {
		m.Down, m.Draining = m.Down || !req.Drained, m.Draining || req.Drained
		return m
	}, ids...)
	var quorum *api.Quorum
	if q := health.CountQuorum(then, n.cfg.Observer.ObserveCluster(s)); !req.Drained && q.Voters > 0 { // a drained node still votes
		quorum = &api.Quorum{Voters: q.Voters, Up: q.Up, Lost: q.Spare() < 0, Message: q.Forecast()}
	}
	visible := func(system string) bool { return access.MaySee(r.Context(), s, system) }
	plans, err := change.WhatIf(s, then, quorum, n.cfg.Observer.FetchMemoryUse(r.Context(), s), visible)
	if err != nil || req.Drained || len(ids) == 0 {
		return plans, err
	}
	for i, p := range plans {
		cost := view.CurrentFailureCost(s, p.System, plan.VotersIn(s, n.cluster.Voters()), ids...)
		if isAffected := cost != nil && len(cost.Down)+len(cost.Lost) > 0; isAffected && visible(p.System) {
			plans[i].FailureCost = cost
		}
	}
	return plans, nil
}

func (n *Server) previewDrain(ctx context.Context, req api.DrainRequest) (api.ActionPlan, error) {
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return api.ActionPlan{}, err
	}
	return change.DrainPlan(s, req, n.cfg.Observer.FetchMemoryUse(ctx, s), func(system string) bool { return access.MaySee(ctx, s, system) })
}
