package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Requests about nodes: what would happen without some of them, and to drain one. A what-if composes on a State in which
// the nodes are already gone, with the leader's own code.

// postWhatIf answers what the leader would do if nodes were down or drained.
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
	plans, err := whatIf(s, func(m state.Node) state.Node {
		m.Down, m.Draining = m.Down || !req.Drained, m.Draining || req.Drained
		return m
	}, ids)
	return slices.DeleteFunc(plans, func(p api.Plan) bool { return !access.MaySee(r.Context(), s, p.System) }), err
}

// whatIf plans the adaptation of every system to changed nodes.
func whatIf(s *state.State, edit func(state.Node) state.Node, ids []string) ([]api.Plan, error) {
	then := plan.WithTakeOvers(plan.WithNodes(s, edit, ids...), time.Now())
	plans := []api.Plan{}
	for name := range s.Systems.All() {
		in, ok := s.Intent(name, s.Systems.At(name).Intent)
		if !ok {
			continue
		}
		p, diags := plan.Adaptation(then, in)
		if diags.HasErrors() {
			return nil, invalid(diags, in.Source)
		}
		out := apiPlan(then, change{plan: p, same: p.Empty()})
		out.System = name
		plans = append(plans, out)
	}
	return plans, nil
}

func memberNamed(s *state.State, name string) (state.Node, error) {
	node, ok := s.NodeByName(name)
	if ok {
		return node, nil
	}
	var names []string
	for _, m := range s.Nodes.All() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return node, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %q", name), Hint: "Members are " + strings.Join(names, ", ") + "."}
}

// memberNow is memberNamed on a State as new as the leader's.
func (n *Server) memberNow(ctx context.Context, name string) (*state.State, state.Node, error) {
	s, err := n.cfg.Replica.Read(ctx)
	if err != nil {
		return nil, state.Node{}, err
	}
	node, err := memberNamed(s, name)
	return s, node, err
}

// postDrain starts or ends the drain of a node.
func (n *Server) postDrain(r *http.Request) (any, error) {
	req, err := decode[api.DrainRequest](r)
	if err != nil {
		return nil, err
	}
	_, node, err := n.memberNow(r.Context(), req.Node)
	if err != nil {
		return nil, err
	}
	if err := n.Propose(r.Context(), state.DrainNode{ID: node.ID, On: !req.Undo}); err != nil {
		return nil, err
	}
	what := "is drained, by request"
	if req.Undo {
		what = "takes instances again, by request"
	}
	n.cfg.Emit(api.Event{Kind: "drain", Message: "node " + node.Name + " " + what})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}

// postLeave takes an empty node out of the cluster.
func (n *Server) postLeave(r *http.Request) (any, error) {
	req, err := decode[api.DrainRequest](r)
	if err != nil {
		return nil, err
	}
	s, node, err := n.memberNow(r.Context(), req.Node)
	switch {
	case err != nil:
		return nil, err
	case node.Left:
		return api.Node{ID: node.ID, Name: node.Name}, nil
	case node.Down:
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s is down", node.Name), Hint: fmt.Sprintf("It cannot leave by itself: isonomia remove %s.", node.Name)}
	}
	if why := state.MayLeave(s, node.ID); why != "" {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s cannot leave yet: %s", node.Name, why),
			Hint: "The state of a service that is not deployed stays where it is: deploy the service elsewhere, or delete its state with isonomia gc."}
	}
	if err := n.Propose(r.Context(), state.Leave{ID: node.ID, Epoch: node.Epoch}); err != nil {
		return nil, err
	}
	n.cfg.Emit(api.Event{Kind: "left", Message: "node " + node.Name + " has left, by request"})
	return api.Node{ID: node.ID, Name: node.Name}, nil
}
