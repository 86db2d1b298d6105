package compose

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const withMigration = `services:
  mig: {image: migrate}
  look: {image: load}
  web: {image: web, depends_on: [app]}
  app:
    image: web
    depends_on: {mig: {condition: service_completed_successfully}}
`

// beginUp deploys, and leaves the change unfinished.
func (c site) beginUp(yaml string, options plan.DeployOptions) {
	c.t.Helper()
	_, err := c.deployWith("default", yaml, options)
	testkit.Check(c.t, err)
}

// advanceAllButJob takes every step that is possible before mig has ended.
func (c site) advanceAllButJob() {
	for range 10 {
		for _, r := range c.S.SystemInstances("default") {
			if r.Service != "mig" || r.Phase != state.Starting {
				c.Advance(r)
			}
		}
	}
}

func (c site) failJob() {
	c.t.Helper()
	c.advanceAllButJob()
	r := c.Instance("mig")
	c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Exit: &state.Exit{Code: 9}}}})
}

func (c site) removeJob() {
	c.t.Helper()
	in := c.newestIntent()
	model, _ := plan.StoredModel(config.ParseKnown, c.S, in)
	m, diags := plan.Compose{State: c.S, System: "default", Model: model, Packages: in.Packages, Excluded: []string{"mig"}}.Run()
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "rm", Kind: state.KindUndeploy, Source: in.Source, Packages: in.Packages, Excluded: []string{"mig"}, At: modeltest.Epoch})...)
}

func TestAwaitedServiceDoesNotFailOver(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.beginUp(withMigration, plan.DeployOptions{StartStopped: true})
	first := c.newestIntent()
	first.KeepsRunning = true // so its failure is retried, and not rolled back
	c.S.Intents = c.S.Intents.Set(state.SystemKey("default", first.Number), first)
	c.advanceAllButJob()
	c.Fenced(c.nodeOf("mig"))
	var memory reconcile.Memory
	for hour := range time.Duration(4) {
		var cmds []state.Command
		cmds, memory, _ = reconcile.Decide(c.S, c.View(time.Hour), memory, modeltest.Epoch.Add(hour*time.Hour))
		c.Must(cmds...)
		c.advanceAllButJob()
		if r := c.Instance("mig"); r.Phase != state.Failed || c.Instance("app").Phase.Alive() {
			t.Fatalf("after %d hours, mig is %s on %s, and app is %s", hour, r.Phase, c.nodeOf("mig"), c.Instance("app").Phase)
		}
	}
	if c.up(withMigration); c.Instance("mig").Phase != state.Done {
		t.Errorf("after up, mig is %s", c.Instance("mig").Phase)
	}
}

func TestNoServiceStartsWithoutItsJob(t *testing.T) {
	t.Parallel()
	up := plan.DeployOptions{StartStopped: true}
	create := func(c site) { c.beginUp(withMigration, plan.DeployOptions{NoStart: true}); c.Settle() }
	for before, begin := range map[string]func(site){
		"the job has failed":       func(c site) { c.beginUp(withMigration, up); c.failJob() },
		"the job has not begun":    func(c site) { c.beginUp(withMigration, up) },
		"it has failed in start":   func(c site) { create(c); c.adjust(state.KindStart, "web"); c.failJob() },
		"up was rolled back":       func(c site) { create(c); c.beginUp(withMigration, up); c.failJob(); c.Decide() },
		"a change was rolled back": func(c site) { create(c); c.beginUp(withMigration+"    user: '5'", up); c.failJob(); c.Decide() },
	} {
		for command, do := range map[string]func(site){
			"up look":  func(c site) { c.up(withMigration, "look") },
			"stop mig": func(c site) { c.adjust(state.KindStop, "mig") },
			"rm mig":   site.removeJob,
			"up look and a failover": func(c site) {
				c.up(withMigration, "look")
				c.Fenced(c.nodeOf("app"))
				c.Decide()
			},
		} {
			t.Run(before+"/"+command, func(t *testing.T) {
				t.Parallel()
				c := newSite(t)
				begin(c)
				do(c)
				c.Settle()
				for _, name := range []string{"app", "web"} {
					if r := c.Instance(name); r.Phase.Alive() {
						t.Errorf("%s is %s", name, r.Phase)
					}
				}
				if c.up(withMigration); c.Instance("mig").Phase != state.Done || c.Instance("web").Phase != state.Active {
					t.Errorf("after up, mig is %s and web is %s", c.Instance("mig").Phase, c.Instance("web").Phase)
				}
			})
		}
	}
}

func TestFailedJobKeepsItsExitAndRefusesARestartWithoutIt(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.beginUp(withMigration, plan.DeployOptions{StartStopped: true})
	c.failJob()
	c.up(withMigration, "look")
	if exit := c.Instance("mig").Exit; exit == nil || exit.Code != 9 {
		t.Errorf("the exit of mig is %+v", exit)
	}
	for _, services := range [][]string{{"app"}, {"app", "mig"}} {
		_, diags := plan.RestartingByHand(config.ParseKnown, c.S, c.newestIntent(), plan.Restart{Services: services}, false)
		if diags.HasErrors() == slices.Contains(services, "mig") {
			t.Errorf("restart %v: %v", services, diags)
		}
	}
}

func TestFailedJobStopsNoServiceThatRuns(t *testing.T) {
	t.Parallel()
	for name, do := range map[string]func(site){
		"an update": func(c site) { c.beginUp(withMigration+"    user: '5'", plan.DeployOptions{StartStopped: true}) },
		"a restart": func(c site) { c.adjust(state.KindRestart, "mig", "app", "web") },
		"a start":   func(c site) { c.adjust(state.KindStart, "web") },
	} {
		c := newSite(t)
		c.up(withMigration)
		do(c)
		c.failJob()
		c.Decide()
		c.Settle()
		if c.up(withMigration, "look"); c.Instance("app").Phase != state.Active || c.Instance("web").Phase != state.Active {
			t.Errorf("after %s, app is %s and web is %s", name, c.Instance("app").Phase, c.Instance("web").Phase)
		}
	}
}

func TestFinishedJobOutlastsARollback(t *testing.T) {
	t.Parallel()
	for _, isRecomposed := range []bool{false, true} {
		c := newSite(t)
		c.up(withMigration)
		target := c.newestIntent().Number
		if c.up(withMigration + "    user: '5'"); isRecomposed {
			c.adjust(state.KindRestart, "look")
			c.Settle()
		}
		job := c.Instance("mig")
		back, diags := plan.ComposeRollback(c.S, "default", target, nil)
		if diags.HasErrors() || !slices.ContainsFunc(back.Instances, func(r state.InstanceSpec) bool { return r.Key == job.Key }) {
			t.Errorf("the rollback drops the job (recomposed: %t): %v", isRecomposed, diags)
		}
	}
}

func TestCreateLeavesAFinishedJob(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	project := strings.Replace(withMigration, "image: migrate", "image: migrate, depends_on: [look]", 1)
	c.up(project)
	c.adjust(state.KindRestart, "look")
	c.Settle()
	job := c.Instance("mig").Key
	isKept := func(yaml string) bool {
		c.beginUp(yaml, plan.DeployOptions{NoStart: true})
		c.Settle()
		return c.Instance("mig").Key == job
	}
	if !isKept(project + "    user: '5'") {
		t.Error("the job is replaced")
	}
	if isKept(strings.Replace(project, "image: migrate", "image: migrate, user: '5'", 1)) {
		t.Error("the changed job stays")
	}
}

func TestCreateStopsWhatRestartsWithAReplacedContainer(t *testing.T) {
	t.Parallel()
	const project = web + "    depends_on: {db: {condition: service_started, restart: true}}\n  look: {image: load, depends_on: [db]}\n  db:\n    image: db\n"
	c := newSite(t)
	c.up(project)
	key := c.Instance("web").Key
	c.beginUp(project+"    user: '5'", plan.DeployOptions{NoStart: true})
	c.Settle()
	if web, look := c.Instance("web"), c.Instance("look"); !web.Rests() || web.Key != key || look.Halted != "" {
		t.Errorf("web is %s (the same: %t), and look is %s", web.Phase, web.Key == key, look.Phase)
	}
}

func TestCreateLeavesAnUnchangedContainerRunning(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.up(web + "    scale: 2\n")
	for _, want := range []struct {
		keys    string
		running int
	}{{"", 1}, {"    scale: 3\n", 1}, {"    user: '5'\n", 0}} {
		c.beginUp(web+want.keys, plan.DeployOptions{NoStart: true})
		c.Settle()
		if running := slices.DeleteFunc(slices.Clone(c.S.ServiceInstances("default", "web")), state.Instance.Rests); len(running) != want.running {
			t.Errorf("with %q, %d containers run", want.keys, len(running))
		}
	}
}

func TestStartFollowsTheFiles(t *testing.T) {
	t.Parallel()
	p := load(t, withMigration, nil)
	for _, c := range []struct{ named, withContainers, want, missing string }{
		{"web", "app look mig web", "mig app web", ""},
		{"web", "look mig", "mig", ""},
		{"", "app look orphan web", "look", "mig"},
		{"mig", "look", "", ""},
	} {
		if got := p.PlanStart(strings.Fields(c.named), strings.Fields(c.withContainers)); strings.Join(got.Services, " ") != c.want || got.Missing != c.missing {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestServiceThatGivesTheExitCodeRunsOnce(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"    expose: [80]", "    restart: always"} {
		p := load(t, web+keys, nil)
		p.setLastDeployment(deploy(t, load(t, web+keys, nil).Translate(nil)))
		p.Selection = Selection{AbortsOnExit: true, ExitCodeFrom: "web"}
		has(t, p.Translate(nil), `restart = "no"`)
	}
	c := newSite(t)
	c.beginUp(web+"    healthcheck: {test: [CMD, check]}\n    restart: 'no'", plan.DeployOptions{StartStopped: true})
	for _, accepts := range []bool{false, true} {
		s, in := *c.S, c.newestIntent()
		in.AcceptsExits = accepts
		s.Intents = s.Intents.Set(state.SystemKey("default", in.Number), in)
		if reconcile.MayFail(&s, c.Instance("web")) != accepts {
			t.Errorf("a server may fail: %t, want %t", !accepts, accepts)
		}
	}
}
