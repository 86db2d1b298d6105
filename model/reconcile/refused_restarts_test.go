package reconcile_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func restartByHand(t *testing.T, c *modeltest.Cluster, services ...string) state.Generation {
	t.Helper()
	in := c.Intent(c.S.Systems.At("default").Intent)
	p, diags := plan.RestartingByHand(config.ParseKnown, c.S, in, plan.Restart{Services: services}, false)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(p.Commands(diff.Draft{ID: "restart", Kind: state.KindRestart, Intent: in.Number, By: "ann"})...)
	g, _ := c.S.Generation("default", p.Base+1)
	return g
}

func TestRefusedRestartIsRolledBack(t *testing.T) {
	t.Parallel()
	model := modeltest.Service("db", "state {\n managed = true\n}"+"\n"+modeltest.Port) + modeltest.Service("web", `depends_on = ["db"]`+"\n"+modeltest.Port) +
		modeltest.Service("other", "")
	for _, services := range [][]string{{"db"}, {"web"}, {"web", "db", "other"}} {
		t.Run(strings.Join(services, ","), func(t *testing.T) {
			c := modeltest.NewCluster(t, 2)
			c.Run(model)
			before, ports := c.Keys(), c.Ports()
			restart := restartByHand(t, c, services...)
			for _, prepared := range services[1:] {
				c.Report(c.Instance(prepared), state.Prepared, "")
			}
			c.Fail(services[0])
			c.Decide()
			if after := c.Keys(); !slices.Equal(after, before) || c.Ports() != ports || c.Intent(1).Outcome != state.Settled {
				t.Fatalf("%s with %v and %s, after %v and %s", c.Intent(1).Outcome, after, c.Ports(), before, ports)
			}
			restart, _ = c.S.Generation("default", restart.Number)
			if rollback, ok := state.RollbackOfRestart(c.S, restart); !ok || !strings.HasSuffix(rollback.Why, "it broke") {
				t.Errorf("the rollback is %+v", rollback)
			}
			c.Unchanged(model) // so a later deployment does not wait for the restart
		})
	}
}

func TestRestartThatHasBegunIsRetried(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("web", modeltest.Port))
	restartByHand(t, c, "web")
	c.Report(c.Instance("web"), state.Prepared, "")
	c.Fail("web")
	if kinds := c.Decide(); len(kinds) > 0 || c.Intent(1).Outcome != state.Stuck {
		t.Errorf("the leader proposes %v, and the outcome is %s", kinds, c.Intent(1).Outcome)
	}
}
