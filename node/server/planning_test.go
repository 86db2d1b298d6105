package server

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLastChangeFitsOneRequestOnOneState(t *testing.T) {
	t.Parallel()
	s, req := &state.State{}, planRequest{PlanRequest: api.PlanRequest{Files: map[string][]byte{"a.hcl": []byte("a")}}}
	otherText := planRequest{PlanRequest: api.PlanRequest{Files: map[string][]byte{"a.hcl": []byte("b")}}}
	otherSchema := planRequest{req.PlanRequest, map[string]state.Schema{"db": {}}}
	var last lastChange
	for name, c := range map[string]struct {
		s    *state.State
		req  planRequest
		fits bool
	}{"the same": {s, req, true}, "another State": {&state.State{}, req, false}, "another text": {s, otherText, false}, "another schema": {s, otherSchema, false}} {
		last.keep(s, req, change{strangers: []string{"kept"}})
		if u, ok := last.take(c.s, c.req); ok != c.fits || ok && len(u.strangers) != 1 {
			t.Errorf("%s: %+v, %v", name, u, ok)
		}
		if _, ok := last.take(s, req); ok {
			t.Errorf("%s: the change is still kept", name)
		}
	}
}
