package routing_test

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIngressDrain(t *testing.T) {
	t.Parallel()
	const drain = time.Minute
	for name, c := range map[string]struct {
		backend   string
		obsolete  bool
		successor state.Phase
		want      time.Duration
	}{
		"no ingress":    {"", true, "", 0},
		"not published": {"other", true, state.Prepared, 0},
		"the ingress has switched to another service": {"other", true, "", drain},
		"another node serves":                         {"web", true, state.Active, drain},
		"its successor waits":                         {"web", true, state.Prepared, 4 * time.Second},
		"a snapshot":                                  {"web", false, "", 6 * time.Second},
	} {
		s := &state.State{}
		add := func(node string, phase state.Phase, obsolete bool) state.Instance {
			r := state.Instance{Phase: phase, Obsolete: obsolete}
			r.Key, r.Node, r.System, r.Service, r.Update = node+"/1", node, "shop", "web", &state.Update{Drain: drain}
			s.Instances, s.ByService = s.Instances.Set(r.Key, r), s.ByService.Set(state.ServiceKey(r.InstanceSpec), struct{}{})
			return r
		}
		if c.successor != "" {
			add("b", c.successor, false)
		}
		if c.backend != "" {
			in := state.Ingress{Paths: []state.IngressPath{{Backends: []state.IngressBackend{{Service: c.backend}}}}}
			s.Systems = s.Systems.Set("shop", state.System{Published: &state.Published{Wanted: []state.Ingress{in}}})
		}
		if got := routing.IngressDrain(s, add("a", state.Active, c.obsolete)); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
