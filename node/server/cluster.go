package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

func (n *Server) getCluster(*http.Request) (any, error) { return n.describeCluster(), nil }

func (n *Server) describeCluster() api.Cluster {
	s, pace := n.cluster.Raft.State(), n.cluster.Raft.Pace()
	out := api.Cluster{ID: s.Cluster.ID, Node: n.cluster.Name, Voters: []string{}, Settings: api.Settings{Timing: string(pace.Mode), Generations: s.Cluster.KeptGenerations()},
		Timing: api.Timing{RoundTrip: pace.RoundTrip, LogWrite: pace.Write, Backoff: pace.Backoff,
			HeartbeatTimeout: pace.Heartbeat, ElectionTimeout: pace.Election, DownAfter: reconcile.DownAfter + pace.Slack}}
	if leader := n.cluster.Raft.Leader(); leader != "" {
		out.Leader = s.NodeName(leader)
	}
	for _, id := range n.cluster.Voters() {
		out.Voters = append(out.Voters, s.NodeName(id))
	}
	slices.Sort(out.Voters)
	return out
}

func (n *Server) configureCluster(ctx context.Context, to api.Settings) (api.Cluster, error) {
	timing := state.Timing(to.Timing)
	s := n.cluster.Raft.State()
	if timing != "" && to.Generations == s.Cluster.KeptGenerations() { // a client may send back the unchanged value that it has read
		to.Generations = 0
	}
	switch {
	case to.Generations != 0 && (to.Generations < state.MinGenerations || to.Generations > state.MaxIntents):
		return api.Cluster{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the number of generations to keep must be between %d and %d", state.MinGenerations, state.MaxIntents)}
	case !timing.Valid() && (timing != "" || to.Generations == 0):
		return api.Cluster{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.40q is not a valid timing setting", timing), Hint: "Choose auto, lan or wan."}
	}
	if err := n.cluster.Propose(ctx, state.Configure{Timing: timing, Generations: to.Generations}); err != nil {
		return api.Cluster{}, err
	}
	return n.describeCluster(), nil
}

// handleProbeNodeRequest probes a node on behalf of the leader, which cannot reach that node itself.
func (n *Server) handleProbeNodeRequest(ctx context.Context, id rpc.Text) (rpc.None, error) {
	const longest = 15 * time.Second // upper bound for the probe; the leader normally cancels the request sooner
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	return rpc.None{}, n.cluster.Mesh.Probe(ctx, string(id))
}

// getInfrastructure returns what is known of the members: from themselves, and from the newest model of a system.
func (n *Server) getInfrastructure(r *http.Request) (any, error) {
	s := n.cluster.State()
	system := cluster.SystemOf(r.URL.Query().Get("system"))
	var m *config.Model
	if in, ok := s.Intent(system, s.Systems.At(system).Intent); ok && len(in.Source.Files) > 0 {
		model, diags := plan.StoredModel(parsed.Model, s, in)
		if diags.HasErrors() {
			return nil, change.InvalidModel(diags, in.Source)
		}
		m = model
	}
	return n.cfg.Members.Inventory(s, m), nil
}

// getMembers lists the members, and says which of them relay connections.
func (n *Server) getMembers(r *http.Request) (any, error) {
	out := n.cfg.Members.List()
	n.cfg.Members.AddRoundTripsAndClockOffsets(r.Context(), out.Members)
	s := n.cluster.State()
	ways, seen := n.cfg.Observer.Ways(r.Context(), s), n.cfg.Observer.ObserveCluster(s)
	for i, m := range out.Members {
		out.Members[i].Drain = view.Drain(parsed.Model, s, seen, s.Nodes.At(m.ID))
		out.Members[i].Relays = view.Relayed(ways[m.ID])
	}
	return out, nil
}

// postWhatIf predicts what would happen if nodes were down or drained. It runs the leader's planning code on a State that marks them so, unless the
// quorum would be lost.
func (n *Server) postWhatIf(ctx context.Context, req api.WhatIfRequest) (any, error) {
	s, err := n.cluster.Read(ctx)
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
	visible := func(system string) bool { return access.MaySee(ctx, s, system) }
	plans, err := change.WhatIf(s, then, quorum, n.cfg.Observer.FetchMemoryUse(ctx, s), visible)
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
