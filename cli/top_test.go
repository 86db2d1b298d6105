package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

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

func TestTopShowsPressure(t *testing.T) {
	t.Parallel()
	night := time.Date(2030, 1, 31, 2, 0, 0, 0, time.Local)
	stalls := api.Stalls{CPU: new(0.001), Memory: new(0.5)}
	build := api.ConsumerUsage{Node: "n1", Work: "build", System: "shop", Service: "web", Used: api.Resources{Memory: new(900.0)}, Kills: 1}
	site := api.SiteUsage{System: "shop", Service: "web", Responses: api.Responses{Requests: 7, MeanSeconds: 40}}
	n := newFakeNode(t)
	n.answer("GET /v1/usage", api.Usage{Nodes: []api.NodeUsage{{Node: "n1", Limit: api.Resources{CPU: new(0.25)}, Stalls: stalls}},
		Others: []api.ConsumerUsage{{Node: "n1", Work: "isonomia"}}, Sites: []api.SiteUsage{site}})
	n.answer("GET /v1/usage/report", api.UsageReport{Since: night, Until: night.Add(2 * time.Hour), StepSeconds: 3600, Consumers: []api.ConsumerUsage{build},
		Nodes: []api.NodeReport{{Node: "n2", Missing: "it is down"}, {Node: "n1", Periods: []api.UsagePeriod{
			{At: night.Add(time.Hour), WorstAt: night.Add(67 * time.Minute), Stalls: stalls, Kills: 1, Largest: &build, Slowest: &site}}}}})
	for command, want := range map[string][]string{
		"top": {"n1 - / 0.25 - - - - stalls on n1: memory 50%", "Isonomia n1", "shop/web 7 0 40.0 s over 30 s"},
		"top --since 12h": {"n2 are missing: it is down", "02:00 - - - - - no samples 03:00",
			"memory 50% build of shop/web at 03:07 1 killed for memory; shop/web took 40.0 s", "build of shop/web n1 - - - 900 B - - 1"},
		"top --until 03:00 --json": {`"worst_at"`},
	} {
		wantContains(t, strings.Join(strings.Fields(invoke(t, n, strings.Fields(command)).out), " "), want...)
	}
	invoke(t, n, []string{"top", "--since", "dusk"}).want(t, 2)
	for text, ago := range map[string]time.Duration{"01:30": 30 * time.Minute, "23:00": 3 * time.Hour, "2d": 48 * time.Hour} {
		if got, err := parseTimeFlag("--since", text, night); night.Sub(got) != ago {
			t.Errorf("%s is %v, %v", text, got, err)
		}
	}
}
