package compose

import (
	"bytes"
	"fmt"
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

const withLoader = "services:\n  load: {image: load}\n  web:\n    image: web\n"

func (c site) up(yaml string, only ...string) diff.Plan {
	c.t.Helper()
	p, err := c.deployWith("default", yaml, plan.DeployOptions{StartStopped: true, Only: only})
	testkit.Check(c.t, err)
	c.Settle()
	return p
}

func (c site) finish(service string) {
	c.t.Helper()
	r := c.Instance(service)
	c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Finished, Claim: r.Claim, Exit: &state.Exit{Code: 3}}}})
}

func (c site) newestIntent() state.Intent { return c.Intent(c.S.Systems.At("default").Intent) }

// adjust stops, starts or restarts services. It returns what the plan does, and leaves the change unfinished.
func (c site) adjust(kind string, services ...string) string {
	c.t.Helper()
	p, diags := plan.Halting(config.ParseKnown, c.S, c.newestIntent(), services, kind == state.KindStop)
	if kind == state.KindRestart {
		p, diags = plan.RestartingByHand(config.ParseKnown, c.S, c.newestIntent(), plan.Restart{Services: services}, false)
	}
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint(kind, c.Index), Kind: kind, Intent: c.newestIntent().Number, At: modeltest.Epoch})...)
	return changedServices(p)
}

func changedServices(p diff.Plan) string {
	var names []string
	for _, change := range p.Changes {
		names = append(names, change.Service)
	}
	return strings.Join(slices.Sorted(slices.Values(names)), " ")
}

func TestCreatedContainerGetsItsDataOnce(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.beginUp(web+"    volumes: [/data]\n", plan.DeployOptions{NoStart: true})
	c.Settle()
	r := c.Instance("web")
	if !state.AwaitsFirstData(c.S, r) || c.Report(r, state.Created, "").Code != state.OK || !state.RestsWithData(c.S, c.Instance("web")) {
		t.Fatalf("the custody is %+v", c.S.Custody.At(r.CustodyKey()))
	}
	if c.Report(r, state.Created, "").Code == state.OK {
		t.Error("existing data were declared new")
	}
}

func TestWhatRunsAFinishedContainerAgain(t *testing.T) {
	t.Parallel()
	const changedWeb = withLoader + "    user: '5'\n"
	failUp := func(c site, yaml string) {
		_, err := c.deployWith("default", yaml, plan.DeployOptions{StartStopped: true})
		testkit.Check(c.t, err)
		c.Fail("web")
		c.Decide()
	}
	for name, story := range map[string]struct {
		do   func(site)
		runs bool
	}{
		"up":                       {func(c site) { c.up(withLoader) }, true},
		"up of the service":        {func(c site) { c.up(withLoader, "load") }, true},
		"start":                    {func(c site) { c.adjust(state.KindStart, "load") }, true},
		"restart":                  {func(c site) { c.adjust(state.KindRestart, "load") }, true},
		"stop and start":           {func(c site) { c.adjust(state.KindStop, "load"); c.Settle(); c.adjust(state.KindStart, "load") }, true},
		"a deploy that changes it": {func(c site) { c.run(strings.Replace(withLoader, "load}", "load, user: '5'}", 1)) }, true},
		"up of another service":    {func(c site) { c.up(changedWeb, "web") }, false},
		"a deploy":                 {func(c site) { c.run(changedWeb) }, false},
		"a drain":                  {func(c site) { c.Drain(c.nodeOf("load"), true); c.Decide() }, false},
		"a failover":               {func(c site) { c.Fenced(c.nodeOf("load")); c.Decide() }, false},
		"a reboot":                 {func(c site) { n := c.nodeOf("load"); c.Down(n); c.Up(n) }, false},
		"a rollback":               {func(c site) { failUp(c, changedWeb) }, false},
		"a rollback of its change": {func(c site) { failUp(c, strings.Replace(changedWeb, "load}", "load, user: '5'}", 1)) }, false},
	} {
		c := newSite(t)
		c.up(withLoader)
		c.finish("load")
		finished := c.Instance("load")
		story.do(c)
		c.Settle()
		r := c.Instance("load")
		steps, _ := reconcile.Next(c.S, r.Node, reconcile.Own{Leased: true}, modeltest.Epoch)
		offline, _ := reconcile.NextOffline(c.S, r.Node, reconcile.Own{Leased: true}, modeltest.Epoch)
		steps = slices.DeleteFunc(slices.Concat(steps, offline), func(st reconcile.Step) bool { return st.Instance != r.Key })
		if runs := r.Exit == nil && r.Phase == state.Active && r.Begun > finished.Begun; runs != story.runs || !runs && (r.Exit == nil || len(steps) > 0) {
			t.Errorf("after %s, it is %s, its exit is %+v, and its node takes the steps %+v", name, r.Phase, r.Exit, steps)
		}
	}
}

func TestWhichExitsAreRecorded(t *testing.T) {
	t.Parallel()
	failed := reconcile.Process{Exited: true}
	for _, want := range []struct {
		keys    string
		process reconcile.Process
		step    reconcile.StepKind
	}{
		{"", failed, reconcile.StepFinish},
		{"", reconcile.Process{}, ""}, // as after a reboot; the agent then observes an unknown exit
		{"expose: [80]", reconcile.Process{}, reconcile.StepRepair},
		{"", reconcile.Process{Exited: true, Signalled: true, ExitedAt: modeltest.Epoch}, ""},
		{"", reconcile.Process{Exited: true, Signalled: true, ExitedAt: modeltest.Epoch.Add(-time.Minute)}, reconcile.StepFinish},
		{"expose: [80]", failed, reconcile.StepRepair},
		{"expose: [80]", reconcile.Process{Exited: true, Done: true}, reconcile.StepFinish},
		{"restart: always", reconcile.Process{Exited: true, Done: true}, reconcile.StepRepair},
		{"restart: always", reconcile.Process{Exited: true, Signalled: true, KilledBy: "ann"}, reconcile.StepFinish},
		{"restart: 'on-failure:1'", failed, reconcile.StepRepair},
		{"restart: 'on-failure:1'", reconcile.Process{Exited: true, Restarts: 1}, reconcile.StepFinish},
	} {
		c := newSite(t)
		c.up(web + "    " + want.keys)
		r, got := c.Instance("web"), reconcile.StepKind("")
		if steps, _ := reconcile.Next(c.S, r.Node, reconcile.Own{Processes: map[string]reconcile.Process{r.Key: want.process}}, modeltest.Epoch); len(steps) > 0 {
			got = steps[0].Kind
		}
		if got != want.step {
			t.Errorf("%+v: the step is %q", want, got)
		}
	}
}

func TestOnlyUpAcceptsAFailureThatInterruptsNothing(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.up(withLoader)
	c.finish("load")
	changed := strings.Replace(withLoader, "load}", "load, user: '5'}", 1) + "    user: '5'\n"
	for _, isUp := range []bool{false, true} {
		next := site{new(*c.Cluster), t}
		_, err := next.deployWith("default", changed, plan.DeployOptions{StartStopped: isUp})
		testkit.Check(t, err)
		if load, web := reconcile.MayFail(next.S, next.Instance("load")), reconcile.MayFail(next.S, next.Instance("web")); load != isUp || web {
			t.Errorf("with up %t: the finished service may fail: %t; the running one: %t", isUp, load, web)
		}
	}
}

func TestDefaultRestartPolicyReplacesNoContainer(t *testing.T) {
	t.Parallel()
	const client = "  client: {image: web, depends_on: [web]}" // which makes web a server
	first := load(t, web+client, nil)
	recorded := deploy(t, first.Translate(nil))
	ofEarlierRelease := deploy(t, first.Translate(nil))
	ofEarlierRelease.Project.Inputs = bytes.Replace(ofEarlierRelease.Project.Inputs, []byte(`"definitions"`), []byte(`"unknown"`), 1)
	for keys, want := range map[string]string{"": "on-failure", "    labels: [a=b]": "on-failure", "    logging: {driver: journald}": "on-failure", "    user: '5'": "no"} {
		for d, wantReads := range map[*Deployed]int{recorded: 0, ofEarlierRelease: 1} {
			reads := 0
			m := Load(t.Context(), Options{Dir: load(t, web+keys, nil).Dir, Deployed: outlined(d, &reads)}).Translate(nil)
			if has(t, m, fmt.Sprintf("restart = %q", want)); reads != wantReads {
				t.Errorf("%q: the stored project was read %d times, want %d", keys, reads, wantReads)
			}
		}
	}
}

func TestStoppedDependencyHoldsNothingUp(t *testing.T) {
	t.Parallel()
	const project = `services:
  db: {image: db}
  migrate: {image: migrate}
  worker: {image: web, restart: always, depends_on: [db]}
  web:
    image: web
    depends_on: {db: {condition: service_started, restart: true}, migrate: {condition: service_completed_successfully}}
`
	c := newSite(t)
	c.up(project)
	expect := func(what, got, want string) {
		t.Helper()
		if c.Settle(); got != want {
			t.Errorf("%s changes %q, want %q", what, got, want)
		}
	}
	expect("stop db", c.adjust(state.KindStop, "db"), "db")
	expect("restart worker", c.adjust(state.KindRestart, "worker"), "worker")
	expect("up --no-deps web", changedServices(c.up(project+"    user: '5'", "web")), "web")
	c.Fenced(c.nodeOf("web"))
	c.Decide()
	if c.Settle(); !c.Instance("db").Rests() || c.Instance("web").Phase != state.Active {
		t.Fatalf("after a failover, db is %s and web is %s", c.Instance("db").Phase, c.Instance("web").Phase)
	}
	expect("restart db", c.adjust(state.KindRestart, "db"), "db web")
	expect("stop web", c.adjust(state.KindStop, "web"), "web")
	started := c.adjust(state.KindStart, "web")
	c.Advance(c.Instance("web"))
	c.Advance(c.Instance("migrate"))
	if why := state.CanStart(c.S, c.Instance("web")); why != "migrate is prepared" {
		t.Errorf("web waits for %q", why)
	}
	expect("start web", started, "migrate web")
	expect("an unchanged up", changedServices(c.up(project+"    user: '5'")), "migrate")
}

func TestContainerWithDataBecomesAJobAndStaysOne(t *testing.T) {
	t.Parallel()
	const migrate = "services:\n  migrate: {image: migrate, volumes: [/data]}\n"
	const admin = "  admin: {image: web, depends_on: {migrate: {condition: service_completed_successfully}}"
	c := newSite(t)
	c.up(migrate)
	if c.up(migrate + admin + "}"); !c.Instance("migrate").Job || c.Instance("migrate").LastingLayer() == "" {
		t.Errorf("migrate is %+v", c.Instance("migrate"))
	}
	p := load(t, migrate+admin+"}", nil)
	deployed := deploy(t, p.Translate(nil))
	write(t, p, "compose.yaml", migrate+admin+", profiles: [tools]}")
	has(t, reload(t, p, deployed).Translate(nil), `type = "job"`)
}

func TestStartRightAfterAKill(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.up(web)
	r := c.Instance("web")
	c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Finished, Claim: r.Claim, Exit: &state.Exit{}, KilledBy: "ann"}}})
	c.adjust(state.KindStart, "web")
	if c.Settle(); c.Instance("web").Key == r.Key || c.Instance("web").Exit != nil || c.Instance("web").Halted != "" {
		t.Errorf("the container does not run again: %+v", c.Instance("web"))
	}
}

func TestUnusableLogOptionRefusesNoDeployedService(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    logging: {driver: syslog, options: {syslog-address: nowhere}}", nil)
	p.setLastDeployment(&Deployed{Model: string(load(t, web, nil).Translate(nil).Source.Files[ModelFile])})
	if m := p.Translate(nil); len(m.Failures()) > 0 || strings.Contains(string(m.Source.Files[ModelFile]), "log_driver") {
		t.Errorf("%v\n%s", m.Failures(), m.Source.Files[ModelFile])
	}
}
