package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestActionPlans(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}") + modeltest.Service("web", `depends_on = { db = "db" }`) + modeltest.Service("solo", "state {}"))
	text := func(p api.ActionPlan, err error) string {
		if err != nil {
			return "refused: " + err.Error()
		}
		return fmt.Sprintf("%+v", p)
	}
	says := func(got string, wants ...string) {
		t.Helper()
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%q is not in %s", want, got)
			}
		}
	}
	restore := func(req api.RestoreRequest) string {
		req.System = "default"
		return text(restorePlan(c.S, req))
	}

	home := c.S.NodeName(c.Instance("db").Node)
	says(text(drainPlan(c.S, api.DrainRequest{Node: home}, nil, func(string) bool { return true })), "Action:move Service:db", "its data moves with it")
	says(text(drainPlan(c.S, api.DrainRequest{Node: home}, nil, func(string) bool { return false })), "Plans:[]")

	says(restore(api.RestoreRequest{Service: "db"}), "refused: there is no snapshot")
	says(restore(api.RestoreRequest{Service: "web"}), "refused: web has no managed state")
	snap := c.AddSnapshot("db", state.Snapshot{ID: "a"})
	says(restore(api.RestoreRequest{Service: "db"}), "stop first: web", "is saved", "Action:restart Service:db", "Generation:1")
	c.Judge(c.AddSnapshot("solo", state.Snapshot{ID: "b"}), state.VerdictBad)
	says(restore(api.RestoreRequest{Service: "solo"}), "refused: snapshot 1")
	says(restore(api.RestoreRequest{Service: "solo", Generation: 1}), "Warnings:[snapshot 1 has failed", "Plans:[]")

	c.Fenced(home)
	says(restore(api.RestoreRequest{Service: "db"}), "refused: the data of db is on "+home)
	says(restore(api.RestoreRequest{Service: "db", TakeOver: true}), "refused: no node that is up")
	snap.Holders = []string{"id-n1", "id-n2"}
	c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	says(restore(api.RestoreRequest{Service: "db", TakeOver: true}), "the current data is not saved first", "Action:move Service:db")
}
