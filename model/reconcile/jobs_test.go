package reconcile_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var withMigration = modeltest.CarriedDatabase("replicas = 1") + `service "migrate" {
  type       = "job"
  depends_on = ["db"]
  before     = ["web"]
  run { command = ["migrate"] }
}
` + modeltest.Pin(`web = ["n3"], migrate = ["n3"]`)

func TestDependencyMovesBeforeAJobBegins(t *testing.T) {
	t.Parallel()
	type fault func(c *modeltest.Cluster, primary, replica string)
	failover := func(c *modeltest.Cluster, primary, replica string) { c.Fenced(primary); c.Promote(replica) }
	drain := func(c *modeltest.Cluster, primary, _ string) { c.Drain(primary, true) }
	anotherDeath := func(c *modeltest.Cluster, _, replica string) { c.Fenced(replica) }
	for name, test := range map[string]struct {
		begin   func(*testing.T, *modeltest.Cluster)
		happens fault
		want    state.Outcome
		runs    bool
	}{
		"deploy, failover":      {deployWithJob, failover, state.RolledBack, false},
		"deploy, drain":         {deployWithJob, drain, state.Settled, true},
		"deploy, another death": {deployWithJob, anotherDeath, state.Settled, true},
		"run, failover":         {runJob, failover, state.Settled, false},
		"run, drain":            {runJob, drain, state.Settled, true},
		"run, another death":    {runJob, anotherDeath, state.Settled, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 3)
			c.Upgrade()
			c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2")
			c.Run(withMigration)
			c.Decide()
			primary, replica, _ := strings.Cut(c.Replicas(), ": ")
			c.Sync(replica)
			c.Decide()
			test.begin(t, c)
			intent, job := c.S.Systems.At("default").Intent, c.Instance("migrate").Key
			test.happens(c, primary, replica)
			for range 30 {
				c.Decide()
				for _, r := range c.S.SystemInstances("default") {
					c.Advance(r)
				}
			}
			if in, waits := c.Intent(intent), state.CanSettle(c.S, "default"); in.Outcome != test.want || waits != "" || c.Instance("web").Phase != state.Active {
				t.Errorf("the deployment is %s (%s), and waits for %q", in.Outcome, in.Reason, waits)
			}
			if phase := c.S.Instances.At(job).Phase; test.runs != (phase == state.Done) {
				t.Errorf("the job is %q", phase)
			}
		})
	}
}

func deployWithJob(t *testing.T, c *modeltest.Cluster) {
	t.Helper()
	next := strings.Replace(withMigration, `["run"]`, `["run", "2"]`, 1)
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, next)}.Deployment()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(plan.Diff(c.S, "default", m).Commands(plan.Draft{ID: "next", Kind: state.KindDeploy, Source: modeltest.Source(next), At: modeltest.Epoch})...)
}

func runJob(t *testing.T, c *modeltest.Cluster) {
	t.Helper()
	p, diags := plan.Restarting(config.ParseKnown, c.S, c.Intent(1), plan.Restart{Services: []string{"migrate"}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(p.Commands(plan.Draft{ID: "run", Kind: state.KindRun, Intent: 1, At: modeltest.Epoch})...)
}
