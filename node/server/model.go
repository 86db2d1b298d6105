package server

import (
	"fmt"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func (n *Server) getModel(r *http.Request) (any, error) {
	generation, err := intParam(r, "generation", 0)
	if err != nil {
		return nil, err
	}
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	system := systemOf(r.URL.Query().Get("system"))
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
