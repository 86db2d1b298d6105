package change

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestRollbackPassesOverADown(t *testing.T) {
	t.Parallel()
	for _, succeeds := range []bool{true, false} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(modeltest.Service("old", ""))
		down, _ := planChange(c.S, api.PlanRequest{Kind: state.KindUndeploy}, nil)
		down.draft.ID = "down"
		c.Must(down.plan.Commands(down.draft)...)
		c.Settle()
		if c.Deploy(modeltest.Service("new", "")); succeeds {
			c.Settle()
		}
		if u, err := planChange(c.S, api.PlanRequest{Kind: state.KindRollback}, nil); err != nil || u.draft.Target != 1 {
			t.Errorf("the new version succeeds: %t: the rollback goes to intent %d: %v", succeeds, u.draft.Target, err)
		}
	}
}

func TestEndingARestoreCancelsIt(t *testing.T) {
	t.Parallel()
	version := func(v int) string {
		return fmt.Sprintf("service \"db\" {\n type = \"process\"\n run { command = [\"v%d\"] }\n state {}\n}\n", v)
	}
	for _, req := range []api.PlanRequest{{Kind: state.KindRollback, To: 2}, {Kind: state.KindUndeploy}} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(version(1))
		c.Run(version(2))
		if returns, _ := c.Back(1); len(returns) != 1 {
			t.Fatalf("the rollback restores %+v", returns)
		}
		u, err := planChange(c.S, req, nil)
		if err != nil {
			t.Fatal(err)
		}
		u.draft.ID = "end"
		c.Must(u.plan.Commands(u.draft)...)
		if held := c.S.Custody.At("default/db/process"); held.Wanted != "" || held.NextTimeline() != "" {
			t.Errorf("after the %s, the restore is still pending: %+v", req.Kind, held)
		}
	}
}
