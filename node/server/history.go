package server

import (
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/graph"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const (
	maxListedChanges       = 20   // changes shown per generation when all generations are listed
	defaultTimelineEntries = 1000 // entries returned unless the request sets tail
)

func (n *Server) getHistory(r *http.Request) (any, error) {
	only, err := intParam(r, "generation", 0)
	if err != nil {
		return nil, err
	}
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system, limit := cluster.SystemOf(r.URL.Query().Get("system")), maxListedChanges
	if only != 0 {
		limit = math.MaxInt
	}
	out := []api.HistoryEntry{}
	for _, g := range s.Gens.Prefix(system + "/") {
		if only != 0 && g.Number != uint64(only) {
			continue
		}
		e := view.HistoryEntry(s, g)
		if r.URL.Query().Get("changes") != "" {
			e.Diff, e.Failure = view.GenerationDiff(s, g, limit), view.DeployFailure(s, g)
		}
		out = append(out, e)
	}
	if only != 0 && len(out) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the history of system %s has no generation %d", system, only), Hint: "See isonomia history."}
	}
	slices.Reverse(out)
	return out, nil
}

func (n *Server) getTimeline(r *http.Request) (any, error) {
	tail, err := intParam(r, "tail", defaultTimelineEntries)
	if err != nil {
		return nil, err
	}
	s, onlySystem, onlyService := n.cluster.State(), r.URL.Query().Get("system"), r.URL.Query().Get("service")
	all := view.Timeline(s, func(system, service string) bool {
		return (onlySystem == "" || system == onlySystem) && (onlyService == "" || service == onlyService) && access.MaySee(r.Context(), s, system)
	})
	return all[:min(len(all), tail)], nil
}

func (n *Server) getModel(r *http.Request) (any, error) {
	generation, err := intParam(r, "generation", 0)
	if err != nil {
		return nil, err
	}
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system := cluster.SystemOf(r.URL.Query().Get("system"))
	number, missing := s.Systems.At(system).Settled, fmt.Sprintf("no model is deployed as system %s", system)
	if generation != 0 {
		g, _ := s.Generation(system, uint64(generation))
		number, missing = g.Intent, fmt.Sprintf("system %s has no model of generation %d", system, generation)
	}
	in, _ := s.Intent(system, number)
	if len(in.Source.Files) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: missing, Hint: "See isonomia history."}
	}
	return api.Model{System: system, Generation: in.Last, At: in.At, By: in.By, Files: in.Source.Files, Scaled: in.Scaled, Undeployed: in.Excluded}, nil
}

// getGraph describes a system from State alone. As in status, a system that was never deployed is an empty one.
func (n *Server) getGraph(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system := cluster.SystemOf(r.URL.Query().Get("system"))
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	in.System = system
	m, diags := plan.StoredModel(parsed.Model, s, in)
	if diags.HasErrors() { // the parser's diagnostics are omitted, because they would quote the model to a user with the reader role
		return nil, &api.Error{Code: api.CodeInvalidModel, Message: fmt.Sprintf("this node cannot read the model of system %q", system), Hint: "Deploy it again, or ask another node."}
	}
	var instances []api.Instance
	still := s.Still()
	for _, instance := range view.Listed(s, system) {
		instances = append(instances, view.Instance(still, instance, nil))
	}
	return graph.Labelled(graph.OfState(s, in, m, instances), m, view.Reader(s, system)), nil
}
