package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// deploy is what a node does with a deploy.
func deploy(t *testing.T, c *modeltest.Cluster, text string) diff.Plan {
	t.Helper()
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text)}.Deployment()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	p := diff.Diff(c.S, "default", m)
	if !p.Empty() {
		c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("d", c.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch})...)
	}
	return p
}

const migration = `
service "migrate" {
  type       = "job"
  before     = ["web"]
  depends_on = ["db"]
  run { command = ["migrate"] }
}
service "db" {
  type = "process"
  run { command = ["db"] }
}
`

// TestJobs: a job runs in each deployment that changes something, before who waits for it, and what that replaces goes on until then.
func TestJobs(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	model := migration + modeltest.Service("web", modeltest.Port)
	deploy(t, c, model)
	ranBefore(t, c, "")
	first := c.Instance("migrate")
	if p := deploy(t, c, model); !p.Empty() {
		t.Errorf("the same again changes %+v", p.Changes)
	}
	old := c.Instance("web")
	deploy(t, c, migration+modeltest.Service("web", modeltest.Port+"\nupdate { order = \"stop-first\" }\nhealth { tcp = true }"))
	if c.Instance("web").Key == old.Key {
		t.Fatal("web did not change")
	}
	ranBefore(t, c, old.Key)
	if again := c.Instance("migrate"); again.Key == first.Key || again.Phase != state.Done {
		t.Errorf("it is %s, and the same instance: %t", again.Phase, again.Key == first.Key)
	}
	ran := c.Instance("migrate")
	c.Down(c.S.NodeName(ran.Node))
	c.Decide()
	if now := c.Instance("migrate"); now.Key != ran.Key || now.Phase != state.Done {
		t.Errorf("after the death of its node it is %s", now.Phase)
	}
}

// ranBefore settles a deployment step by step: nothing of web starts or stops before the job is done.
func ranBefore(t *testing.T, c *modeltest.Cluster, old string) {
	t.Helper()
	for range 100 {
		job, web := c.Instance("migrate"), c.Instance("web")
		if job.Phase != state.Done && (web.Phase.Alive() || old != "" && c.S.Instances.At(old).Phase != state.Active) {
			t.Fatalf("the job is %s, web %s, and what it replaces %s", job.Phase, web.Phase, c.S.Instances.At(old).Phase)
		}
		if state.CanSettle(c.S, "default") == "" {
			break
		}
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	c.Settle()
}

// TestJobFails: a job that fails, or whose node is lost, is not tried again: its deployment is rolled back, and what ran goes on.
func TestJobFails(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"fails", "is lost"} {
		c := modeltest.NewCluster(t, 2)
		c.Upgrade()
		deploy(t, c, modeltest.Service("web", ""))
		c.Settle()
		old := c.Instance("web")
		deploy(t, c, migration+modeltest.Service("web", modeltest.Port))
		for c.Instance("migrate").Phase != state.Starting {
			for _, r := range c.S.SystemInstances("default") {
				if r.Service != "migrate" || r.Phase != state.Starting {
					c.Advance(r)
				}
			}
		}
		if c.S.Instances.At(old.Key).Phase != state.Active {
			t.Errorf("%s: web was stopped for it", how)
		}
		if how == "fails" {
			c.Fail("migrate")
		} else {
			c.Down(c.S.NodeName(c.Instance("migrate").Node))
		}
		if kinds := c.Decide(); len(kinds) == 0 || kinds[0] != state.KindAuto {
			t.Errorf("%s: decided %v", how, kinds)
		}
		if now := c.Instance("migrate"); now.Key != "" {
			t.Errorf("%s: after the rollback there is a job, %s", how, now.Phase)
		}
	}
}

// TestJobByHand: it runs again on request, holds nobody up, and is not tried again if it fails.
func TestJobByHand(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	text := migration + modeltest.Service("web", "")
	deploy(t, c, text)
	c.Settle()
	first, web := c.Instance("migrate"), c.Instance("web")
	in := c.Intent(c.S.Systems.At("default").Intent)
	p, diags := plan.Restarting(config.ParseKnown, c.S, in, plan.Restart{Services: []string{"migrate"}})
	if diags.HasErrors() || len(p.Changes) != 1 {
		t.Fatalf("%v, %+v", diags, p.Changes)
	}
	c.Must(p.Commands(diff.Draft{ID: "again", Kind: state.KindRestart, Intent: in.Number, At: modeltest.Epoch})...)
	for c.Instance("migrate").Phase != state.Starting {
		c.Advance(c.Instance("migrate"))
	}
	c.Fail("migrate")
	kinds := c.Decide()
	if now := c.Instance("migrate"); now.Key == first.Key || now.Phase != state.Failed || len(kinds) > 0 || c.Instance("web").Key != web.Key {
		t.Errorf("it is %s, and the leader decided %v", now.Phase, kinds)
	}
	if out := c.Intent(in.Number).Outcome; out != state.Settled {
		t.Errorf("the deployment is %s", out)
	}
	deploy(t, c, text+modeltest.Service("more", ""))
	c.Settle()
}

// A run by hand that fails before it is prepared does not keep its generation closed: all later repairs would wait for that.
func TestRunThatCannotBePrepared(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	deploy(t, c, migration+modeltest.Service("web", ""))
	c.Settle()
	in := c.Intent(1)
	p, _ := plan.Restarting(config.ParseKnown, c.S, in, plan.Restart{Services: []string{"migrate"}})
	c.Must(p.Commands(diff.Draft{ID: "run", Kind: state.KindRun, Intent: in.Number, At: modeltest.Epoch})...)
	c.Report(c.Instance("migrate"), state.Failed, "")
	if g, _ := c.S.Generation("default", 2); !g.Opened || c.Instance("migrate").Run.Ended != state.Failed || !strings.HasPrefix(g.Failure, "job migrate failed") {
		t.Errorf("%+v, %+v", g, c.Instance("migrate").Run)
	}
}
