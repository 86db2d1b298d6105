package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestTop(t *testing.T) {
	t.Parallel()
	u := api.Usage{Nodes: []api.NodeUsage{{Node: "n1", Capacity: api.Resources{CPU: new(4.0)}, Used: api.Resources{CPU: new(1.5)}}, {Node: "n2", Missing: "it is down"}},
		Instances: []api.InstanceUsage{{Service: "api", Node: "n2", Phase: api.PhaseLost},
			{Service: "db", Node: "n1", Phase: api.PhaseActive, Used: api.Resources{CPU: new(0.0), Memory: new(900.0)}, Restarts: new(2)},
			{Service: "web\x1b[2J", Node: "n1", Phase: api.PhaseActive, Used: api.Resources{CPU: new(1.25), Memory: new(5.0)}, Traffic: &api.TrafficRate{Received: 1, Sent: 2}}}}
	n := newFakeNode(t)
	n.answer("GET /v1/usage", u)
	for command, want := range map[string]string{
		"top":                        "n2 is not measured: it is down SERVICE NODE CPU MEMORY IN/S OUT/S RESTARTS web n1 1.25 5 B 1 B 2 B - db n1 0.00 900 B - - 2 api n2 - - - - - lost",
		"top services --sort memory": "RESTARTS db n1",
		"top nodes":                  "n1 1.50 / 4 - - - - n2",
		"top --json":                 `"missing": "it is down"`,
	} {
		if got := invoke(t, n, strings.Fields(command)); !strings.Contains(strings.Join(strings.Fields(got.out), " "), want) {
			t.Errorf("%s:\n%s", command, got.out)
		}
	}
	invoke(t, n, []string{"top", "--sort", "colour"}).want(t, 2)
	u.Nodes, u.Instances = slices.Repeat(u.Nodes, 20), slices.Repeat(u.Instances, 20)
	if got := (topView{}).render(u, painter{}, 21); strings.Count(got, "\n") != 21 || !strings.HasSuffix(got, "and 49 more\n") {
		t.Errorf("in 21 lines:\n%s", got)
	}
}
