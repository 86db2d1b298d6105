package server

import (
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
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
