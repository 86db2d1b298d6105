package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestDependencyMovesBeforeAJobBegins(t *testing.T) {
	t.Parallel()
	const migrate = `service "migrate" {
  type       = "job"
  depends_on = ["db"]
  before     = ["web"]
  run { command = ["migrate"] }
}
`
	model := modeltest.CarriedDatabase("replicas = 1") + migrate + modeltest.Pin(`web = ["n3"], migrate = ["n3"]`)
	type fault func(c *modeltest.Cluster, primary, replica string)
	for name, test := range map[string]struct {
		happens fault
		want    state.Outcome
	}{
		"failover":      {func(c *modeltest.Cluster, primary, replica string) { c.Fenced(primary); c.Promote(replica) }, state.RolledBack},
		"drain":         {func(c *modeltest.Cluster, primary, _ string) { c.Drain(primary, true) }, state.Settled},
		"another death": {func(c *modeltest.Cluster, _, replica string) { c.Fenced(replica) }, state.Settled},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 3)
			c.Upgrade()
			c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2")
			c.Run(model)
			c.Decide()
			primary, replica, _ := strings.Cut(c.Replicas(), ": ")
			c.Sync(replica)
			c.Decide()
			next := strings.Replace(model, `["run"]`, `["run", "2"]`, 1)
			m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, next)}.Deployment()
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			c.Must(plan.Diff(c.S, "default", m).Commands(plan.Draft{ID: "next", Kind: state.KindDeploy, Source: modeltest.Source(next), At: modeltest.Epoch})...)
			test.happens(c, primary, replica)
			for range 30 {
				c.Decide()
				for _, r := range c.S.SystemInstances("default") {
					c.Advance(r)
				}
			}
			if in, waits := c.Intent(2), state.CanSettle(c.S, "default"); in.Outcome != test.want || waits != "" || c.Instance("web").Phase != state.Active {
				t.Errorf("the deployment is %s (%s), and waits for %q", in.Outcome, in.Reason, waits)
			}
		})
	}
}
