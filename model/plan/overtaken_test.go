package plan_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestOvertaker(t *testing.T) {
	t.Parallel()
	type names = []string
	model := func(web string) string {
		return modeltest.Service("db", "") + `service "web" {
 type = "process"
 run { command = ["` + web + `"] }
}
` + modeltest.Service("worker", "")
	}
	own := state.Stamp{Index: 7, Term: 2, Count: 5}
	earlier, later := state.Stamp{Index: 7, Term: 2, Count: 4}, state.Stamp{Index: 7, Term: 3, Count: 1} // a new leader counts from 1
	for name, tc := range map[string]struct {
		about    names
		accepted []state.Request
		want     bool
	}{
		"after an earlier request":             {nil, []state.Request{{Stamp: earlier}}, false},
		"sent again":                           {nil, []state.Request{{Stamp: own}}, false},
		"after a later request":                {nil, []state.Request{{Stamp: later}}, true},
		"after a later one and an earlier one": {nil, []state.Request{{Stamp: later}, {Stamp: earlier}}, true},
		"one service, after all":               {names{"web"}, []state.Request{{Stamp: later}}, true},
		"all, after the service":               {nil, []state.Request{{Stamp: later, Services: names{"web"}}, {Stamp: later, Services: names{"db"}}}, true},
		"all, after one that it leaves alone":  {nil, []state.Request{{Stamp: later, Services: names{"worker"}}}, false},
		"with a dependency in common":          {names{"db", "web"}, []state.Request{{Stamp: later, Services: names{"db", "worker"}}}, false},
		"in a rebuilt cluster":                 {nil, []state.Request{{Stamp: state.Stamp{Epoch: 1}}}, true},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Run(model("new"))
		for _, r := range tc.accepted {
			c.Must(state.RecordRequest{System: "default", Request: r})
		}
		p := c.Plan(model("old"))
		p.Changes = append(p.Changes, diff.Change{Action: diff.ActRestart, Service: "db"}) // as a migration, which runs in every up
		if _, got := plan.Overtaker(c.S, state.Request{Stamp: own, Services: tc.about}, p); got != tc.want {
			t.Errorf("%s: overtaken = %v", name, got)
		}
	}
}
