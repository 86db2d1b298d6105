package reconcile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func siblings(perNode, version int, more ...string) string {
	return server("web", anyPort, fmt.Sprint("self.index, ", version), append(more, fmt.Sprint("per_node = ", perNode))...)
}

func changesOf(p diff.Plan) string {
	var lines []string
	for _, c := range p.Changes {
		if c.Index != nil {
			c.Service += fmt.Sprint(*c.Index)
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprint(c.Action, " ", c.Service, " ", c.Pause)))
	}
	return strings.Join(lines, ", ")
}

func TestPerNodePlans(t *testing.T) {
	t.Parallel()
	front := server("front", anyPort, addressesOf("web"), `depends_on = ["web"]`)
	c := newOutage(t, 1, siblings(2, 1)+front, "")
	for _, r := range c.S.ServiceInstances("default", "web") {
		if index := fmt.Sprint(r.Index); r.Spec.Command[2] != index || r.Spec.Env["ISONOMIA_INDEX"] != index {
			t.Errorf("%s has %+v", r.Label(), r.Spec)
		}
	}
	p, diags := plan.Restarting(config.ParseKnown, c.S, c.Intent(2), plan.Restart{Services: []string{"web"}, Index: new(1)})
	if got := changesOf(p); got != "restart web1" {
		t.Fatalf("restart of one: %s %v", got, diags)
	}
	c.Must(p.Commands(diff.Draft{ID: "restart", Kind: state.KindRestart, Intent: 2})...)
	c.Settle()
	for _, k := range [][2]string{
		{siblings(2, 1), ""},
		{siblings(4, 1), "start web2, start web3"},
		{siblings(2, 1), "stop web2, stop web3"},
		{siblings(3, 2, `update { order = "stop-first" }`), "restart web0, restart web1, start web2"},
		{server("web", anyPort, "1"), "restart web, stop web1, stop web2"},
	} {
		if got := changesOf(c.Plan(k[0] + front)); got != k[1] {
			t.Errorf("%q, not %q", got, k[1])
		}
		c.Run(k[0] + front)
	}
}

func TestPerNodeTakesTurns(t *testing.T) {
	t.Parallel()
	for order, least := range map[string]int{"start-first": 3, "stop-first": 2} {
		model := func(version int) string {
			return siblings(3, version, `update { order = "`+order+`" }`) + server("front", anyPort, fmt.Sprint(version), `depends_on = ["web"]`)
		}
		c := newOutage(t, 1, model(1), "")
		count := func(service string, such func(state.Instance) bool) int {
			return len(slices.DeleteFunc(c.S.ServiceInstances("default", service), func(r state.Instance) bool { return !such(r) }))
		}
		isNewAndActive := func(r state.Instance) bool { return !r.Obsolete && r.Phase == state.Active }
		c.Deploy(model(2))
		for range 30 {
			for _, r := range c.S.SystemInstances("default") {
				c.Advance(r)
				serving, tried := count("web", state.Instance.Serves), count("web", func(r state.Instance) bool { return r.Trial && r.Phase.Alive() })
				if serving < least || tried > 1 {
					t.Fatalf("%s: %d serve, and %d are on trial", order, serving, tried)
				}
				if count("front", isNewAndActive) > 0 && count("web", isNewAndActive) < 3 {
					t.Fatalf("%s: the dependent did not wait for all", order)
				}
			}
		}
		if why := state.CanSettle(c.S, "default"); why != "" {
			t.Errorf("%s: %s", order, why)
		}
	}
}

func TestPerNodeSpreadsOverTheHealthy(t *testing.T) {
	t.Parallel()
	c := newOutage(t, 1, siblings(3, 1), "")
	keys, ill, well := c.Keys(), map[string]string{}, map[string]time.Time{}
	slices.Sort(keys)
	expect := func(when string, want []string) {
		t.Helper()
		got := reconcile.Addresses(c.S, "id-n1", nil, ill, well, modeltest.Epoch)[0].Spread
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: %v, not %v", when, got, want)
		}
	}
	well[keys[0]], well[keys[1]] = modeltest.Epoch, modeltest.Epoch
	expect("one starts again", keys[:2])
	well[keys[2]] = modeltest.Epoch
	expect("all are healthy", keys)
	ill[keys[0]] = "503"
	expect("one is not", keys[1:])
	ill[keys[1]], ill[keys[2]] = "503", "503"
	expect("none is", keys)
}

func TestPerNodeOutlivesAnOutage(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 2, server("web", "80", "1", "per_node = 3"), `web = ["n2"]`)
	before := o.Keys()
	o.Down("n2")
	if o.pass(time.Hour); o.Where() != "web@n1 web@n1 web@n1" {
		t.Fatalf("the spares: %s", o.Where())
	}
	if o.pass(time.Hour, "n2"); !slices.Equal(o.Keys(), before) || len(o.ended) > 0 {
		t.Errorf("after the return: %s; ended: %v", o.Where(), o.ended)
	}
}

func TestPerNodeSparesStartTogether(t *testing.T) {
	t.Parallel()
	o := newOutage(t, 3, siblings(3, 1, "instances = 2"), `web = ["n1", "n2"]`)
	o.stalled = "web"
	o.Down("n2")
	o.pass(time.Hour)
	if starting := slices.Collect(o.S.InstancesOn("id-n3", "default", state.Starting)); len(starting) != 3 {
		t.Errorf("%d of 3 spares start: %s", len(starting), o.Where())
	}
}

func TestPerNodeReservesForEach(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	model := func(more string) string {
		return server("web", anyPort, "1", `per_node = "cores"`, more) + `
node "n1" { properties = { cores = 3, memory = "4GiB" } }
node "n2" { properties = { cores = 2, memory = "4GiB" } }`
	}
	if c.Run(model(`instances = "all"`)); c.Where() != "web@n1 web@n1 web@n1 web@n2 web@n2" {
		t.Errorf("on all cores: %s", c.Where())
	}
	if c.Run(model(`resources { memory = "2GiB" }`)); c.Where() != "web@n2 web@n2" {
		t.Errorf("with room for two: %s", c.Where())
	}
	if _, diags := c.Compose(model(`resources { memory = "3GiB" }`)); !diags.HasErrors() {
		t.Error("there was room for more than a node has")
	}
}

func TestPerNodeAndTimeZoneRefusals(t *testing.T) {
	t.Parallel()
	job := func(more string) string { return strings.Replace(modeltest.Service("j", more), "process", "job", 1) }
	zoned := func(zone string) string { return job("schedule = \"@daily\"\ntime_zone = \"" + zone + `"`) }
	c := modeltest.NewCluster(t, 1)
	refused := func(model, want string) {
		t.Helper()
		_, diags := config.ParseKnown(modeltest.Source(model))
		if !diags.HasErrors() {
			_, diags = c.Compose(model)
		}
		if len(diags) != 1 || !strings.Contains(diags[0].Summary+diags[0].Hint, want) {
			t.Errorf("%s: %v, which is not just %q", model, diags, want)
		}
	}
	c.Upgrade()
	const files = "service \"db\" { type = \"sqlite-database\" }\n"
	for model, want := range map[string]string{
		siblings(0, 1):                     "256",
		siblings(257, 1):                   "256",
		siblings(2, 1, "state {}"):         "state belongs to one process",
		siblings(2, 1, "exclusive = true"): "exclusive",
		siblings(2, 1, "on_demand {}"):     "on demand",
		job("per_node = 2"):                "each run of a job",
		job(`time_zone = "UTC"`):           "no schedule",
		zoned("new york"):                  `mean "America/New_York"`,
		zoned("GMT+2"):                     "IANA",
		zoned("Local"):                     "no time zone",
		zoned(""):                          "no time zone",
	} {
		refused(model, want)
	}
	refused(server("web", anyPort, "self.index"), "no per_node")
	refused(server("web", anyPort, "1", `per_node = "all"`), `a number or "cores"`)
	refused(modeltest.Service("web", "per_node = 2\nport \"http\" {}"), "binds its port")
	refused(files+server("web", anyPort, "dep.db.path", "per_node = 2", `depends_on = ["db"]`), "files of an exclusive")
}

func TestTimeZoneReachesTheNode(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	const zone = "\ntime_zone = \"Asia/Tokyo\"\n"
	for _, when := range []string{`schedule = "@daily"` + zone, `every = "24h"` + zone, "on_demand {\nschedule = \"@daily\"" + zone + "}"} {
		c.Deploy(modeltest.Service("report", when))
		if run := reconcile.NextRun(c.Instance("report").OnDemand)(modeltest.Epoch); run.UTC().Hour() != 15 {
			t.Errorf("%s: the next run is at %v", when, run)
		}
	}
}

func TestPerNodeStartsAllWithoutAQuorum(t *testing.T) {
	t.Parallel()
	for order, hasFiles := range map[string]bool{"start-first": true, "stop-first": false} {
		c := newOutage(t, 1, siblings(3, 1, `update { order = "`+order+`" }`), "")
		for _, r := range c.S.ServiceInstances("default", "web") {
			r.Alone = hasFiles
			c.S.Instances = c.S.Instances.Set(r.Key, r)
		}
		if started := bootOrder(c.S, nil); len(started) != 3 {
			t.Errorf("%s: only %v", order, started)
		}
	}
}
