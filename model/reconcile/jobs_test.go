package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// jobSite has a primary on n1, its replica on n2, and a job that has run.
type jobSite struct {
	*modeltest.Cluster
	t     *testing.T
	model string
}

// newJobSite puts the job on the first of its nodes.
func newJobSite(t *testing.T, more string, nodes ...string) jobSite {
	model := func(nodes []string) string {
		return modeltest.CarriedDatabase("replicas = 1") + `service "migrate" {
  type       = "job"
  depends_on = ["db"]
  run {
    command = ["migrate"]
    env     = { URL = dep.db.url }
  }
` + more + "\n}\n" + modeltest.Pin(fmt.Sprintf(`pg = ["n1"], web = ["n3"], migrate = ["%s"]`, strings.Join(nodes, `", "`)))
	}
	c := jobSite{modeltest.NewCluster(t, 3), t, model(nodes)}
	c.Upgrade()
	c.Announce(types.AttrPostgreSQL, "15::", "n1", "n2")
	for _, text := range []string{model(nodes[:1]), c.model} {
		c.deploy(text)
		c.finish()
	}
	c.Sync("n2")
	c.Decide()
	return c
}

func (c jobSite) deploy(text string) {
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(c.t, text)}.Deployment()
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: fmt.Sprint(c.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), At: modeltest.Epoch})...)
}

func (c jobSite) update() { c.deploy(strings.Replace(c.model, `["run"]`, `["run", "2"]`, 1)) }

func (c jobSite) intent() state.Intent { return c.Intent(c.S.Systems.At("default").Intent) }

func (c jobSite) run() {
	p, diags := plan.Restarting(config.ParseKnown, c.S, c.intent(), plan.Restart{Services: []string{"migrate"}, Args: []string{"--dry-run"}})
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(p.Commands(diff.Draft{ID: "run", Kind: state.KindRun, Intent: c.intent().Number, At: modeltest.Epoch})...)
}

func (c jobSite) failOver() {
	c.Fenced("n1")
	c.Decide()
	c.Promote("n2")
}

// finish lets the leader and the nodes work, and returns the starts of the job.
func (c jobSite) finish() (starts []state.Instance) {
	for range 30 {
		c.Decide()
		for _, r := range c.S.SystemInstances("default") {
			if r.Job && r.Phase == state.Starting {
				starts = append(starts, r)
			}
			c.Advance(r)
		}
	}
	return starts
}

func TestFaultBeforeAJobBegins(t *testing.T) {
	t.Parallel()
	loses := func(node string) func(jobSite) { return func(c jobSite) { c.Fenced(node) } }
	for name, test := range map[string]struct {
		nodes   string
		happens func(jobSite)
		starts  int
	}{
		"failover":             {"n3", jobSite.failOver, 1},
		"failover of its node": {"n1 n2", jobSite.failOver, 1},
		"no node is left":      {"n1", jobSite.failOver, 0},
		"drain":                {"n3", func(c jobSite) { c.Drain("n1", true) }, 1},
		"another death":        {"n3", loses("n2"), 1},
		"death of its node":    {"n2 n3", loses("n2"), 1},
	} {
		for how, begin := range map[string]func(jobSite){"deploy": jobSite.update, "run": jobSite.run} {
			t.Run(how+", "+name, func(t *testing.T) {
				t.Parallel()
				c := newJobSite(t, `before = ["web"]`, strings.Fields(test.nodes)...)
				begin(c)
				intent, asked := c.intent().Number, c.Instance("migrate")
				test.happens(c)
				starts, want := c.finish(), state.Settled
				if how == "deploy" && test.starts == 0 {
					want = state.RolledBack
				}
				if in, waits := c.Intent(intent), state.CanSettle(c.S, "default"); in.Outcome != want || waits != "" || c.Instance("web").Phase != state.Active {
					t.Errorf("the deployment is %s (%s), and waits for %q", in.Outcome, in.Reason, waits)
				}
				if len(starts) != test.starts {
					t.Errorf("the job started %d times", len(starts))
				}
				for _, r := range starts {
					checkSameRun(t, r, asked)
				}
			})
		}
	}
}

func checkSameRun(t *testing.T, r, asked state.Instance) {
	t.Helper()
	if r.Run != asked.Run || !slices.Equal(r.Args, asked.Args) {
		t.Errorf("the run is %+v with %q, want %+v with %q", r.Run, r.Args, asked.Run, asked.Args)
	}
}

func TestManualRunOfAScheduledJobOutlivesAFailover(t *testing.T) {
	t.Parallel()
	c := newJobSite(t, `every = "1h"`, "n3")
	c.run()
	asked := c.Instance("migrate")
	c.failOver()
	c.finish()
	if c.Instance("migrate").Key == asked.Key || !asked.Run.Open() {
		t.Fatal("no open run was replaced")
	}
	checkSameRun(t, c.Instance("migrate"), asked)
}

func TestLateAdaptationDoesNotRepeatAJob(t *testing.T) {
	t.Parallel()
	c := newJobSite(t, "", "n2", "n3")
	c.run()
	c.Down("n2")
	late, _ := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.intent(), nil)
	c.Must(state.MarkUp{ID: "id-n2", Epoch: c.S.Nodes.At("id-n2").Epoch})
	if starts := c.finish(); len(starts) != 1 {
		t.Fatalf("on the node that is back, the job started %d times", len(starts))
	}
	results := c.Apply(late.Commands(diff.Draft{ID: "late", Kind: state.KindAdapt, Intent: c.intent().Number})...)
	if err := results[len(results)-1].Err(); err == nil || !strings.Contains(err.Error(), "has begun") {
		t.Errorf("the late adaptation: %v", err)
	}
}
