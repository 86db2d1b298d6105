package server

import (
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// postWhatIf predicts what would happen if nodes were down or drained. It runs the leader's planning code on a State that marks them so, unless the
// quorum would be lost.
func (n *Server) postWhatIf(r *http.Request) (any, error) {
	req, err := decode[api.WhatIfRequest](r)
	if err != nil {
		return nil, err
	}
	s, err := n.cfg.Replica.Read(r.Context())
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, name := range req.Nodes {
		node, err := memberNamed(s, name)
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
	if q := health.CountQuorum(then, n.observeCluster(s)); !req.Drained && q.Voters > 0 { // a drained node still votes
		quorum = &api.Quorum{Voters: q.Voters, Up: q.Up, Lost: q.Spare() < 0, Message: q.Forecast()}
	}
	visible := func(system string) bool { return access.MaySee(r.Context(), s, system) }
	plans, err := predictWhatIfPlans(s, then, quorum, n.fetchMemoryUse(r.Context(), s), visible)
	if err != nil || req.Drained || len(ids) == 0 {
		return plans, err
	}
	for i, p := range plans {
		cost := currentFailureCost(s, p.System, plan.VotersIn(s, Voters(n.fsm)), ids...)
		if isAffected := cost != nil && len(cost.Down)+len(cost.Lost) > 0; isAffected && visible(p.System) {
			plans[i].FailureCost = cost
		}
	}
	return plans, nil
}

// predictWhatIfPlans returns a plan for each visible system. then is s with the requested nodes marked as down or drained.
func predictWhatIfPlans(s, then *state.State, quorum *api.Quorum, memory plan.MemoryUse, visible func(system string) bool) ([]api.Plan, error) {
	lost := quorum != nil && quorum.Lost
	if !lost {
		then = serving.Steered(plan.WithTakeOvers(then, time.Now()))
	}
	plans := []api.Plan{}
	for name, sys := range then.Systems.All() {
		in, ok := then.Intent(name, sys.Intent)
		if !ok || !visible(name) {
			continue
		}
		p, err := predictWhatIfPlan(then, in, lost, memory)
		if err != nil {
			return nil, err
		}
		p.Warnings = append(p.Warnings, health.ForecastHosts(s, then, p)...)
		p.Warnings = append(p.Warnings, memory.Warnings(then, p)...)
		memory = memory.After(p)
		plans = append(plans, toAPIWhatIfPlan(then, p, lost))
	}
	if lost && len(plans) == 0 { // the response is a list of plans, so reporting the lost quorum needs one
		plans = append(plans, api.Plan{System: api.DefaultSystem, Empty: true, Changes: []api.Change{}})
	}
	for i := range plans {
		plans[i].Quorum = quorum
		if lost {
			plans[i].Warnings = append(plans[i].Warnings, quorum.Message)
		}
	}
	return plans, nil
}

func predictAPIWhatIfPlan(then *state.State, in state.Intent, quorumLost bool) (api.Plan, error) {
	p, err := predictWhatIfPlan(then, in, quorumLost, nil)
	if err != nil {
		return api.Plan{}, err
	}
	return toAPIWhatIfPlan(then, p, quorumLost), nil
}

// predictWhatIfPlan returns what would happen to the instances of a deployment in the hypothetical State.
func predictWhatIfPlan(then *state.State, in state.Intent, quorumLost bool, memory plan.MemoryUse) (plan.Plan, error) {
	if quorumLost {
		return health.WithoutQuorum(then, in.System), nil
	}
	p, diags := memory.Repair(config.ParseKnown, then, in, nil)
	if diags.HasErrors() {
		return p, invalid(diags, in.Source)
	}
	for _, r := range drainedReplicas(then, in.System) {
		if !r.Stays { // the plan already warns about the replicas that stay on a drained node
			p.Warnings = append(p.Warnings, r.Message)
		}
	}
	return p, nil
}

func toAPIWhatIfPlan(then *state.State, p plan.Plan, quorumLost bool) api.Plan {
	out := apiPlan(then, change{plan: p, same: quorumLost || p.Empty()})
	if quorumLost {
		out.Outlook, out.Changes = out.Changes, []api.Change{} // without a quorum, there is no leader to make these changes
	}
	return out
}
