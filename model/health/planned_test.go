package health

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestOnlyRepairsAreProblemsAtOnce(t *testing.T) {
	t.Parallel()
	adaptInPlace := func(s *scene, _ string) { // as after a new secret
		s.Deploy(modeltest.Service("web", modeltest.Port))
		for key, g := range s.S.Gens.All() {
			g.Kind = state.KindAdapt
			s.S.Gens = s.S.Gens.Set(key, g)
		}
	}
	leave := func(s *scene, node string) {
		s.Drain(node, true)
		s.Decide()
		n, _ := s.S.NodeByName(node)
		n.Left, n.Down, n.Draining = true, true, false
		s.S.Nodes = s.S.Nodes.Set(n.ID, n)
	}
	for name, test := range map[string]struct {
		happens func(s *scene, node string)
		atOnce  bool
	}{
		"a drain":                {func(s *scene, node string) { s.Drain(node, true); s.Decide() }, false},
		"its node has left":      {leave, false},
		"a successor in place":   {adaptInPlace, false},
		"a death":                {func(s *scene, node string) { s.Down(node); s.Decide() }, true},
		"a death during a drain": {func(s *scene, node string) { s.Drain(node, true); s.Decide(); s.Down(node) }, true},
		"the node is back":       {func(s *scene, node string) { s.Down(node); s.Decide(); s.Up(node) }, true},
	} {
		s := newScene(t, modeltest.Service("web", ""))
		s.seen.Systems = map[string]Wanted{"default": {}}
		s.observe("web", Instance{}) // it has stopped, and its successor has not started
		test.happens(s, s.S.NodeName(s.Instance("web").Node))
		out := func() bool {
			return slices.ContainsFunc(Problems(s.S, s.seen), func(p Problem) bool { return p.Code == ServiceUnavailable })
		}
		if out() != test.atOnce {
			t.Errorf("%s: %+v", name, Problems(s.S, s.seen))
		}
		if s.seen.Now = s.seen.Now.Add(startGrace); !out() {
			t.Errorf("%s: no problem after %v", name, startGrace)
		}
	}
}
