package routing

import (
	"slices"
	"strings"
	"testing"
)

func TestEntrance(t *testing.T) {
	t.Parallel()
	table := Table{Node: "here", Peers: map[string]Peer{"down": {Down: true}}}
	site := func(paths ...string) (s Site) { // each has the nodes of its instances
		for _, nodes := range paths {
			route := Route{Service: nodes}
			for node := range strings.FieldsSeq(nodes) {
				route.Upstreams = append(route.Upstreams, Upstream{Node: node})
			}
			table.Routes, s.Paths = append(table.Routes, route), append(s.Paths, Path{Backends: []Backend{{Target: route.Target}}})
		}
		return s
	}
	reachesAny := func(nodes []string) bool { return slices.Contains(nodes, "near") }
	for name, c := range map[string]struct {
		sites []Site
		want  Entrance
	}{
		"no sites":                {nil, EntranceOpen},
		"an instance here":        {[]Site{site("silent here")}, EntranceOpen},
		"one of two is reached":   {[]Site{site("silent near")}, EntranceOpen},
		"none is reached":         {[]Site{site("silent down")}, EntranceCutOff},
		"one path is cut off":     {[]Site{site("here", "silent")}, EntranceCutOff},
		"stopped or restarting":   {[]Site{site("")}, EntranceOpen},
		"its only node is down":   {[]Site{site("down")}, EntranceOpen},
		"another site is served":  {[]Site{site("silent"), site("here")}, EntranceOpen},
		"another site is stopped": {[]Site{site("silent"), site("")}, EntranceCutOff},
		"maintenance":             {[]Site{{Maintenance: true, Paths: site("silent").Paths}}, EntranceOpen},
	} {
		if got := table.Entrance(c.sites, reachesAny); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if table.Draining = true; table.Entrance(nil, reachesAny) != EntranceDrained {
		t.Error("a drained node is open")
	}
}
