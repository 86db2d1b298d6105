package plan_test

import (
	"fmt"
	"os"
	"path/filepath"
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

// nodesWith are node blocks with so many of a property, n1 first.
func nodesWith(property string, values ...string) string {
	var b strings.Builder
	for i, v := range values {
		fmt.Fprintf(&b, "node \"n%d\" {\n properties = { %s = %q }\n}\n", i+1, property, v)
	}
	return b.String()
}

func distribution(text string) string { return "distribution {\n" + text + "\n}\n" }

func TestConstraints(t *testing.T) {
	t.Parallel()
	nodes := "node \"n1\" {\n properties = { zone = \"a\", cores = \"2\", memory = \"1GiB\", kinds = \"x, y\" }\n}\n" +
		"node \"n2\" {\n properties = { zone = \"b\", cores = \"16\", memory = \"8GiB\", kinds = \"y\" }\n}\n" +
		"node \"n3\" {}\n"
	for constraint, want := range map[string]string{
		`attribute = "zone"` + "\n" + `value = "b"`:                                          "n2",
		`attribute = "zone"` + "\n" + `value = ["a", "b"]`:                                   "n1 n2",
		`attribute = "zone"` + "\n" + `operator = "!="` + "\n" + `value = "a"`:               "n2 n3",
		`attribute = "zone"` + "\n" + `operator = "is_set"`:                                  "n1 n2",
		`attribute = "zone"` + "\n" + `operator = "is_not_set"`:                              "n3",
		`attribute = "cores"` + "\n" + `operator = ">"` + "\n" + `value = 2`:                 "n2",
		`attribute = "cores"` + "\n" + `operator = "<="` + "\n" + `value = 2`:                "n1",
		`attribute = "memory"` + "\n" + `operator = ">="` + "\n" + `value = "1GiB"`:          "n1 n2",
		`attribute = "memory"` + "\n" + `operator = "<"` + "\n" + `value = "1.5GB"`:          "n1",
		`attribute = "zone"` + "\n" + `operator = "<"` + "\n" + `value = 9`:                  "",
		`attribute = "kinds"` + "\n" + `operator = "contains"` + "\n" + `value = "x"`:        "n1",
		`attribute = "kinds"` + "\n" + `operator = "contains"` + "\n" + `value = ["x", "y"]`: "n1",
		`expression = node.zone != "a"`:                                                      "n2",
		`expression = lookup(node, "zone", "") != "a"`:                                       "n2 n3",
		`expression = node.cores >= 4 && node.name != "n3"`:                                  "n2",
		`expression = node.cores`:                                                            "",
		`distinct_property = "zone"`:                                                         "n1 n2",
	} {
		c := modeltest.NewCluster(t, 3)
		m := c.MustCompose(nodes + modeltest.Service("a", "instances = \"all\"\nconstraint {\n"+constraint+"\n}"))
		var got []string
		for _, r := range m.Instances {
			got = append(got, c.S.NodeName(r.Node))
		}
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("%s: on %v, want %s", constraint, got, want)
		}
		common := nodes + modeltest.Service("a", "instances = \"all\"") + modeltest.Service("b", "instances = \"all\"") + distribution("constraint {\n"+constraint+"\nservices = [\"a\"]\n}")
		if got, want := len(c.MustCompose(common).Instances), len(strings.Fields(want))+3; got != want {
			t.Errorf("%s in the distribution: %d instances, want %d", constraint, got, want)
		}
	}
}

// The needs of a service are taken from its node, whatever system it belongs to.
func TestCapacity(t *testing.T) {
	t.Parallel()
	nodes := nodesWith("memory", "4GiB", "2GiB", "none")
	needs := func(name, memory string) string {
		return modeltest.Service(name, "resources {\n memory = "+memory+"\n}")
	}
	c := modeltest.NewCluster(t, 3)
	c.Run(nodes + needs("a", `"3GiB"`) + needs("b", `"2GiB"`))
	if got := c.Where(); got != "a@n1 b@n2" {
		t.Fatal(got)
	}
	other := func(text string) (diff.Manifest, config.Diagnostics) {
		return plan.Compose{State: c.S, System: "other", Model: modeltest.Parse(t, text)}.Run()
	}
	if m, diags := other(nodes + needs("x", `"1GiB"`)); diags.HasErrors() || c.S.NodeName(m.Instances[0].Node) != "n1" {
		t.Errorf("%v %+v", diags, m.Instances)
	}
	_, diags := other(nodes + needs("x", `"1.5GiB"`))
	if len(diags) != 1 || diags[0].Summary != `service "x" cannot be placed on any node` || diags[0].Detail !=
		`n1: not enough capacity: the service needs 1.5 GiB memory, but only 1 GiB of 4 GiB is free; n2: not enough capacity: the service needs 1.5 GiB memory, but only 0 of 2 GiB is free; n3: the node's memory is "none", which is not a valid amount.` {
		t.Errorf("%+v", diags)
	}
	if r := c.Instance("a"); r.Needs["memory"] != 3<<30*1000 {
		t.Errorf("%v", r.Needs)
	}
	p := c.Plan(nodes + needs("a", `"4GiB"`) + needs("b", `"2GiB"`))
	if len(p.Changes) != 1 || p.Changes[0].Reasons[0] != "its resources changed" {
		t.Errorf("%+v", p.Changes)
	}
}

// To make room, as little as possible moves, and the plan says why.
func TestMakingRoom(t *testing.T) {
	t.Parallel()
	nodes := nodesWith("cores", "4", "4")
	needs := func(name string, cores int) string {
		return modeltest.Service(name, fmt.Sprintf("resources {\n cores = %d\n}", cores))
	}
	c := modeltest.NewCluster(t, 2)
	c.Run(nodes + needs("a", 2) + needs("b", 2))
	if got := c.Where(); got != "a@n1 b@n2" && got != "a@n2 b@n1" {
		t.Fatal(got)
	}
	p := c.Plan(nodes + needs("a", 2) + needs("b", 2) + needs("c", 4))
	if len(p.Changes) != 2 {
		t.Fatalf("%+v", p.Changes)
	}
	for _, ch := range p.Changes {
		switch {
		case ch.Service == "c" && ch.Action == diff.ActStart:
		case ch.Action == diff.ActMove && strings.Contains(ch.Reasons[0], "it cannot stay on n") && strings.Contains(ch.Reasons[0], "not enough capacity: the service needs 2 cores, but only 0 of 4 is free"):
		default:
			t.Errorf("%+v", ch)
		}
	}
}

// A node whose attribute changes loses what may not be there any more, and nothing else moves.
func TestAttributeChange(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	zone := func(n, zone string) {
		c.Must(state.UpdateNode{ID: "id-" + n, Attributes: map[string]string{"zone": zone, state.DataAttribute: "/data/" + n}, Host: "10.0.0." + n[1:]})
	}
	zone("n1", "a")
	zone("n2", "a")
	zone("n3", "b")
	text := modeltest.Service("a", "constraint {\n attribute = \"zone\"\n value = \"a\"\n}") + modeltest.Service("b", "") + modeltest.Service("c", "")
	c.Run(text)
	was := c.Where()
	home := c.S.NodeName(c.Instance("a").Node)
	zone(home, "b")
	if got := c.Decide(); !slices.Equal(got, []string{state.KindAdapt}) {
		t.Fatalf("decided %v", got)
	}
	c.Settle()
	if strings.Contains(c.Where(), "a@"+home) || !strings.Contains(c.Where(), was[strings.Index(was, "b@"):]) {
		t.Errorf("%s became %s", was, c.Where())
	}
	if g, _ := c.S.Generation("default", c.S.Systems.At("default").Generation); !strings.Contains(g.Why, "constraint zone = a: the node's zone is \"b\"") {
		t.Errorf("why: %s", g.Why)
	}
}

func TestAntiAffinity(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 4)
	nodes := nodesWith("zone", "a", "a", "b", "b")
	apart := func(more string) string { return "anti_affinity {\n services = [\"a\"]\n" + more + "\n}" }
	for range 2 { // whichever of the two is looked at first
		m := c.MustCompose(nodes + modeltest.Service("a", "instances = 2\nconstraint {\n distinct_property = \"zone\"\n}") + modeltest.Service("b", "instances = 2\n"+apart("")))
		on := map[string]string{}
		for _, r := range m.Instances {
			on[c.S.NodeName(r.Node)] += r.Service
		}
		if len(on) != 4 || on["n1"] == on["n2"] || on["n3"] == on["n4"] {
			t.Errorf("%v", on)
		}
	}
	_, diags := c.Compose(nodes + modeltest.Service("a", "instances = 2\nconstraint {\n distinct_property = \"zone\"\n}") + modeltest.Service("b", apart("attribute = \"zone\"")))
	if len(diags) != 1 || !strings.Contains(diags[0].Detail, "with the same zone, and the two must run apart") {
		t.Errorf("%+v", diags)
	}
	_, diags = c.Compose(modeltest.Service("a", "instances = 5"))
	if len(diags) != 1 || !strings.Contains(diags[0].Summary, "needs 5 instances, but only 4 of the nodes may run it") {
		t.Errorf("%+v", diags)
	}
	local := "service \"db\" {\n type = \"sqlite-database\"\n}\n" +
		"service \"user\" {\n type = \"process\"\n depends_on = [\"db\"]\n run {\n command = [dep.db.path]\n }\n anti_affinity {\n services = [\"db\"]\n }\n}\n"
	_, diags = c.Compose(local)
	if len(diags) != 1 || !strings.Contains(diags[0].Summary, "must also share a node") {
		t.Errorf("%+v", diags)
	}
}

// Sticky services wait rather than move.
func TestSticky(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	db := "service \"db\" {\n type = \"sqlite-database\"\n}\n"
	text := func(sticky string) string { return db + modeltest.Service("web", "") + distribution(sticky) }
	c.Run(text(""))
	home, web := c.S.NodeName(c.Instance("db").Node), c.S.NodeName(c.Instance("web").Node)
	n, _ := c.S.NodeByName(home)
	c.Must(state.DrainNode{ID: n.ID, On: true})
	if p := c.Plan(text("")); len(p.Changes) == 0 || p.Changes[0].Action != diff.ActMove {
		t.Errorf("without sticky: %+v", p.Changes)
	}
	for _, sticky := range []string{"stateful", "all"} {
		_, diags := c.Compose(text(fmt.Sprintf("sticky = %q", sticky)))
		if len(diags) != 1 || !strings.Contains(diags[0].Detail, "the service is deployed on "+home+" and does not move (sticky = \""+sticky+"\")") {
			t.Errorf("%s: %+v", sticky, diags)
		}
	}
	c.Must(state.DrainNode{ID: n.ID})
	m, _ := c.S.NodeByName(web)
	if web == home {
		t.Fatalf("both are on %s", web)
	}
	c.Must(state.DrainNode{ID: m.ID, On: true})
	if _, diags := c.Compose(text(`sticky = "stateful"`)); diags.HasErrors() {
		t.Errorf("a service without state does not move: %v", diags)
	}
	if _, diags := c.Compose(text(`sticky = "all"`)); !diags.HasErrors() {
		t.Error("a bound service moved")
	}
}

// The strategies are reached from a model, with the reference's StaffTracker.
func TestStrategiesOfAModel(t *testing.T) {
	t.Parallel()
	nodes := nodesWith("mem", "100", "150", "120")
	text := nodes
	for _, s := range []struct {
		name string
		mem  int
		uses string
	}{{"nginx", 20, `"stafftracker"`}, {"rooms", 10, ""}, {"roomservice", 40, `"rooms"`}, {"staff", 10, ""}, {"staffservice", 40, `"staff"`},
		{"stafftracker", 60, `"roomservice", "staffservice", "zipcodeservice"`}, {"zipcodes", 10, ""}, {"zipcodeservice", 40, `"zipcodes"`}} {
		text += modeltest.Service(s.name, fmt.Sprintf("depends_on = [%s]\nresources {\n mem = %d\n}", s.uses, s.mem))
	}
	for strategy, want := range map[string]string{
		`strategy = "greedy"`:         "n1: nginx rooms roomservice staff zipcodes n2: staffservice stafftracker zipcodeservice",
		`strategy = "highest-bidder"`: "n1: stafftracker n2: nginx rooms roomservice zipcodes zipcodeservice n3: staff staffservice",
		`strategy = "lowest-bidder"`:  "n1: nginx rooms roomservice staff zipcodes n2: zipcodeservice n3: staffservice stafftracker",
	} {
		c := modeltest.NewCluster(t, 3)
		on := map[string][]string{}
		for _, r := range c.MustCompose(text + distribution(strategy)).Instances {
			on[c.S.NodeName(r.Node)] = append(on[c.S.NodeName(r.Node)], r.Service)
		}
		var got []string
		for _, n := range []string{"n1", "n2", "n3"} {
			if slices.Sort(on[n]); len(on[n]) > 0 {
				got = append(got, n+": "+strings.Join(on[n], " "))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %s", strategy, got)
		}
	}
	c := modeltest.NewCluster(t, 3)
	m := c.MustCompose(text + distribution("strategy = \"optimal\"\nminimize = \"links\""))
	if len(m.Warnings) != 1 || !strings.Contains(m.Warnings[0], "the number of links between nodes is optimal: 2") {
		t.Errorf("%v", m.Warnings)
	}
}

// For each node there is a reason why a service is there, or is not.
func TestExplain(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 6)
	c.Down("n4")
	text := nodesWith("zone", "a", "a", "b", "a", "a") + modeltest.Service("a", "constraint {\n attribute = \"zone\"\n value = \"a\"\n}") + modeltest.Service("b", "") + modeltest.Pin(`a = ["n1", "n2", "n3", "n4"]`)
	explain := func(services ...string) []diff.Placement {
		m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Explain: services}.Run()
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		return m.Placements
	}
	got := explain("a", "nobody")
	if len(got) != 1 || len(got[0].On) != 1 || len(got[0].Not) != 5 {
		t.Fatalf("%+v", got)
	}
	on, not := got[0].On[0], map[string]string{}
	for _, r := range got[0].Not {
		not[c.S.NodeName(r.Node)] = r.Why
	}
	other := map[string]string{"id-n1": "n2", "id-n2": "n1"}[on.Node]
	for node, want := range map[string]string{other: "as few instances as", "n3": `constraint zone = a: the node's zone is "b"`, "n4": "the node is down", "n5": "pinned to n1, n2, n3, n4", "n6": "the model has node blocks, but none for this node"} {
		if !strings.Contains(not[node], want) {
			t.Errorf("%s: %q, want %q", node, not[node], want)
		}
	}
	if !strings.Contains(on.Why, "fewest instances") {
		t.Errorf("chosen: %q", on.Why)
	}
	c.Run(text)
	if got := explain("a")[0]; got.On[0].Why != "the service already runs on this node" {
		t.Errorf("%+v", got)
	}
}

// A service that has no place after nodes died stops, and the plan does not say that the model lacks it.
func TestWhyStopped(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	nodes := nodesWith("cores", "1", "1")
	one := func(name, more string) string { return modeltest.Service(name, more+"\nresources {\n cores = 1\n}") }
	c.Run(nodes + one("a", "") + one("b", "") + "service \"c\" {\n type = \"process\"\n depends_on = [\"b\"]\n run { command = [\"run\", dep.b.host] }\n}\n")
	home := c.S.NodeName(c.Instance("b").Node)
	in, _ := c.S.Intent("default", c.S.Systems.At("default").Intent)
	p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, plan.WithNodes(c.S, func(n state.Node) state.Node { n.Down, n.Draining = true, true; return n }, c.Instance("b").Node), in, nil)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	why := map[string]string{}
	for _, ch := range p.Changes {
		if ch.Action == diff.ActStop {
			why[ch.Service] = ch.Reasons[0]
		}
	}
	if !strings.Contains(why["b"], "node "+home+" is down, and no other node may run the service now") || !strings.Contains(why["c"], "the service waits for b") {
		t.Errorf("%v", why)
	}
}

// The example composes on three nodes, and its services are as its README says.
func TestPlacementExample(t *testing.T) {
	t.Parallel()
	src := state.Source{Files: map[string][]byte{}}
	for from, to := range map[string]string{"services.hcl": "services.hcl", "distribution.hcl": "distribution.hcl", "inventory.json": "01-inventory.inventory.json"} {
		text, err := os.ReadFile(filepath.Join("..", "..", "examples", "placement", from))
		if err != nil {
			t.Fatal(err)
		}
		src.Files[to] = text
	}
	m, diags := config.Parse(src, config.Known{Modules: types.Names()})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c := modeltest.NewCluster(t, 3)
	c.Upgrade()
	for _, n := range []string{"n1", "n2", "n3"} {
		c.Must(state.UpdateNode{ID: "id-" + n, Host: n, StateMax: state.StateVersion, Attributes: map[string]string{state.DataAttribute: "/data", "os": "linux", "arch": "arm64", "cores": "2", "memory": "4294967296", "disk": "100000000000"}})
	}
	got, diags := plan.Compose{State: c.S, System: "default", Model: m}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	on := map[string][]string{}
	for _, r := range got.Instances {
		on[r.Service] = append(on[r.Service], c.S.NodeName(r.Node))
	}
	if len(on["orders"]) != 1 || len(on["shop"]) != 2 || !slices.Contains(on["shop"], "n1") || len(on["reports"]) != 1 || slices.Contains(on["shop"], on["reports"][0]) {
		t.Errorf("%v", on)
	}
}
