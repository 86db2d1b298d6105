package metrics

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

var update = flag.Bool("update", false, "rewrite the table of docs/appendix/METRIC-NAMES.md")

const root = "../../../"

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(root + name)
	testkit.Check(t, err)
	return string(b)
}

func TestMetricsAreDocumented(t *testing.T) {
	c, table := &collector{}, "| name | labels | meaning |\n|---|---|---|\n"
	(&Node{State: &state.State{}}).collect(c)
	(&Cluster{State: &state.State{}}).collect(c)
	for _, d := range c.defined {
		if !strings.HasPrefix(d.name, clusterPrefix) {
			d.labels = append([]string{labelNode}, d.labels...)
		}
		table += fmt.Sprintf("| `%s` | %s | %s |\n", d.name, strings.Join(d.labels, ", "), d.help)
	}
	testkit.CheckGenerated(t, root+"docs/appendix/METRIC-NAMES.md", testkit.GeneratedTables, table, *update)
	examples := read(t, "examples/monitoring/rules.yml") + read(t, "examples/monitoring/grafana.json")
	for _, name := range regexp.MustCompile(metricPrefix+`\w+`).FindAllString(examples, -1) {
		if !strings.Contains(table, "`"+name+"`") {
			t.Errorf("the examples use %s, which does not exist", name)
		}
	}
}

func running(t *testing.T, model string) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	c.Run(model)
	return c
}

func TestSeries(t *testing.T) {
	t.Parallel()
	c := running(t, modeltest.Service("web", "instances = 3")+modeltest.Service("db", "state {}")+modeltest.Pin(`db = ["n1"]`))
	c.Judge(c.AddSnapshot("db", state.Snapshot{ID: "good", At: time.Unix(1000, 0)}), state.VerdictVerified)
	c.Judge(c.AddSnapshot("db", state.Snapshot{ID: "bad", At: time.Unix(2000, 0)}), state.VerdictBad)
	c.Drain("n3", true)
	c.Decide()
	c.Settle()
	node := Node{ID: "id-n1", State: c.S, Usage: usage.Reading{Services: map[usage.Service]usage.Totals{
		{System: "default", Name: "web"}: {CPUSeconds: new(1.5)}, {System: "default", Name: "undeployed"}: {CPUSeconds: new(1.0)}}}}
	all, err := Of(node, &Cluster{c.S, health.Observations{Now: modeltest.Epoch, Leader: "id-n1",
		Systems: map[string]health.Wanted{"default": health.WantedBy(config.ParseKnown, c.S, "default")}}})
	testkit.Check(t, err)
	wire, _ := all.Encode()
	for name, test := range map[string]struct {
		trusted    bool
		hidden     string
		has, lacks []string
	}{
		"all": {true, "other", []string{`service_cpu_seconds_total{node="n1",service="web",system="default"} 1.5`,
			`instances_wanted{service="web",system="default"} 3`, `instances_ready{service="web",system="default"} 2`,
			`last_snapshot_timestamp_seconds{service="db",system="default"} 1000`, `last_verification_timestamp_seconds{service="db"`,
			`problems{code="instances_missing",node="",service="web",severity="warning",system="default"} 1`, `go_goroutines{node="n1"}`},
			[]string{"undeployed", "service_memory_bytes", "last_drill", "raft_term", "id-n1"}},
		"for another system": {true, "default", []string{`cluster_node_up{node="n2"} 1`, "raft_has_leader"}, []string{`"default"`, `"web"`}},
		"from a worker":      {false, "other", []string{"service_cpu_seconds_total"}, []string{clusterPrefix}},
	} {
		families, err := Decode(wire)
		testkit.Check(t, err)
		var text strings.Builder
		for _, f := range families.Shown("n1", test.trusted, func(system string) bool { return system != test.hidden }) {
			if _, err := expfmt.MetricFamilyToText(&text, f); err != nil {
				t.Fatal(err)
			}
		}
		for _, part := range slices.Concat(test.has, test.lacks) {
			if has := strings.Contains(text.String(), part); has != slices.Contains(test.has, part) {
				t.Errorf("%s: has %s: %v", name, part, has)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x07\x0a\x01a\x22\x02\x0a\x00"))
	f.Add([]byte("\xff\xff\xff\xff\x7f"))
	f.Fuzz(func(t *testing.T, b []byte) {
		families, _ := Decode(b)
		for _, family := range families.Shown("n1", false, func(string) bool { return true }) {
			if strings.HasPrefix(family.GetName(), clusterPrefix) || len(family.Metric[0].Label) == 0 {
				t.Errorf("a worker got through with %v", family)
			}
		}
	})
}

func TestServiceTargets(t *testing.T) {
	t.Parallel()
	const attribute = `metrics = "/stats?format=prom"`
	model := modeltest.Service("web", "instances = 2\nport \"http\" {\n"+attribute+"\n}") + modeltest.Service("quiet", modeltest.Port) +
		modeltest.Service("shared", "port \"http\" {\nassign = \"shared\"\nlisten = \"fds\"\n"+attribute+"\n}")
	c := running(t, strings.ReplaceAll(model, attribute, ""))
	if p := c.Plan(model); !p.Empty() {
		t.Errorf("the attribute changes instances: %+v", p)
	}
	c.Deploy(strings.ReplaceAll(model, `["run"]`, `["run", "2"]`))
	for range 3 { // while old and new instances run side by side
		targets := Targets(c.S, "default", Endpoints(modeltest.Parse(t, model)))
		if len(targets) != 3 {
			t.Fatalf("%d targets", len(targets))
		}
		for _, target := range targets {
			if g, reachable := target.Group(c.S); reachable == (target.Service == "shared") ||
				g.Labels["__metrics_path__"] != "/stats" || g.Labels["__param_format"] != "prom" {
				t.Errorf("%+v", g)
			}
		}
		for _, r := range c.S.SystemInstances("default") {
			if !r.Obsolete {
				c.Advance(r)
			}
		}
	}
	c.Run("expose = \"cluster\"\n" + model)
	for _, target := range Targets(c.S, "default", Endpoints(modeltest.Parse(t, model))) {
		if g, reachable := target.Group(c.S); reachable {
			t.Errorf("a closed port is listed: %+v", g)
		}
	}
}

func TestUnfitEndpoints(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{`metrics = "http://host/metrics"`: "must be a path", `metrics = ""`: "must be a path", `metrics = "/a b"`: "must be a path",
		"metrics = \"/\"\nprotocol = \"udp\"\nlisten = \"fds\"": "cannot scrape"} {
		if _, diags := config.ParseKnown(modeltest.Source(modeltest.Service("web", "port \"p\" {\n"+body+"\n}"))); !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("%s: %v", body, diags)
		}
	}
}

func TestNodeTargetsAndReporter(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	for _, n := range []state.Node{{Name: "a"}, {Name: "b", Server: true, Down: true}, {Name: "c", Server: true}, {Name: "d", Left: true}, {Name: "mute", Server: true}} {
		if n.ID = n.Name; n.Name != "mute" {
			n.Attributes = map[string]string{access.AttrHTTPS: n.Name + ":1"}
		}
		s.Nodes = s.Nodes.Set(n.ID, n)
	}
	var got []string
	for _, g := range NodeTargets(s) {
		got = append(got, g.Targets[0]+g.Labels["__param_node"])
	}
	if !slices.Equal(got, []string{"a:1", "b:1", "c:1", "c:1mute"}) {
		t.Errorf("targets %q", got)
	}
	for leader, want := range map[string]string{"mute": "mute", "": "c"} {
		if got := Reporter(s, leader, func(id string) bool { return id != "b" }); got != want {
			t.Errorf("with leader %q, %q reports", leader, got)
		}
	}
}
