package plan_test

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

// twoStores returns a model in which web uses db and files. Each service gets more attributes.
func twoStores(db, files, web string) string {
	const data = "state {\n copies = 3\n every = \"1h\"\n}\n"
	return modeltest.Service("db", data+db) + modeltest.Service("files", data+files) + modeltest.Service("web", "depends_on = [\"db\", \"files\"]\n"+web)
}

// sharing says which services share a node, as "a+b c".
func sharing(instances []state.InstanceSpec) string {
	byNode := map[string][]string{}
	for _, r := range instances {
		byNode[r.Node] = append(byNode[r.Node], r.Service)
	}
	var sets []string
	for _, names := range byNode {
		slices.Sort(names)
		sets = append(sets, strings.Join(names, "+"))
	}
	slices.Sort(sets)
	return strings.Join(sets, " ")
}

func TestApplicationSharesNode(t *testing.T) {
	t.Parallel()
	const port = `port "http" { assign = 8080 }`
	cores := func(n int) string { return fmt.Sprintf("resources { cores = %d }", n) }
	service, plain := modeltest.Service, twoStores("", "", "")
	for name, k := range map[string]struct{ model, want string }{
		"plain":            {plain, "db+files+web"},
		"user of a user":   {plain + service("proxy", `depends_on = ["web"]`), "db+files+proxy+web"},
		"two applications": {plain + service("a", "state {}") + service("b", `depends_on = ["a"]`), "a+b db+files+web"},
		"no data":          {service("a", "") + service("b", `depends_on = ["a"]`), "a b"},
		"one pin":          {plain + modeltest.Pin(`web = ["n2"]`), "db+files+web"},
		"one node fits":    {twoStores(cores(2), cores(2), cores(2)), "db+files+web"},
		"none fits":        {twoStores(cores(3), cores(3), cores(3)), "db+files web"},
		"apart":            {twoStores("", "", `anti_affinity { services = ["db"] }`), "db+files web"},
		"one fixed port":   {twoStores(port, "", port), "db+files web"},
		"instances":        {twoStores("", "", "instances = 3"), "db+files+web web web"},
		"a strategy":       {plain + `distribution { strategy = "spread" }`, "db files web"},
		"replicas":         {modeltest.CarriedDatabase("replicas = 1"), "db+pg web"},
		"no replicas":      {modeltest.CarriedDatabase(""), "db+pg+web"},
	} {
		t.Run(name, func(t *testing.T) {
			c := siteOf(t, "n1", "n2", "n3")
			c.Announce("cores", "4", "n1", "n2")
			c.Announce("cores", "6", "n3")
			c.Announce(types.AttrPostgreSQL, "15", "n1", "n2", "n3")
			c.Redirect("n1", "n2", "n3")
			if got := sharing(c.MustCompose(k.model).Instances); got != k.want {
				t.Errorf("%s, want %s", got, k.want)
			}
		})
	}
}

func TestApplicationStaysTogether(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(c *modeltest.Cluster, node string){
		"drain":  func(c *modeltest.Cluster, node string) { c.Drain(node, true) },
		"remove": func(c *modeltest.Cluster, node string) { c.Fenced(node); c.Must(state.RemoveNode{ID: "id-" + node}) },
		"take-over": func(c *modeltest.Cluster, node string) {
			c.Fenced(node)
			c.S = plan.WithTakeOvers(c.S, modeltest.Epoch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := siteOf(t, "n1", "n2", "n3", "n4")
			c.Run(twoStores("", "", ""))
			c.Decide()
			for _, service := range []string{"db", "files"} {
				copyEverywhere(c, c.AddSnapshot(service, state.Snapshot{ID: service, At: modeltest.Epoch}))
			}
			home := c.Instance("db").Node
			leave(c, c.S.NodeName(home))
			m, diags := plan.ComposeIntent(config.ParseKnown, c.S, c.Intent(1))
			if diags.HasErrors() || sharing(m.Instances) != "db+files+web" || m.Instances[0].Node == home {
				t.Errorf("%s: %v %v", sharing(m.Instances), diags, m.Warnings)
			}
		})
	}
}

func copyEverywhere(c *modeltest.Cluster, snap state.Snapshot) {
	for id := range c.S.Nodes.All() {
		c.Must(state.HoldSnapshots{Node: id, Items: []state.HeldSnapshot{{Key: snap.Key(), ID: snap.ID}}})
	}
}

func TestRecoveredApplicationStaysTogether(t *testing.T) {
	t.Parallel()
	const core = "resources { cores = 1 }"
	old, now := siteOf(t, "n1"), siteOf(t, "n1", "n2", "n3")
	old.Announce("cores", "3", "n1")
	old.Run(twoStores(core, core, core))
	old.AddSnapshot("db", state.Snapshot{ID: "rows"})
	now.Announce("cores", "1", "n1", "n2")
	now.Announce("cores", "3", "n3")
	commitRecovery(t, now, recoveryOf(t, old, now))
	if got := now.Where(); got != "db@n3 files@n3 web@n3" {
		t.Error(got)
	}
}

// deployProject deploys a model as the translation of a Compose file.
func deployProject(t *testing.T, c *modeltest.Cluster, system, text string) (diff.Manifest, diff.Plan) {
	t.Helper()
	return deploySource(t, c, system, state.Source{Files: map[string][]byte{"compose.hcl": []byte(text)}})
}

func deploySource(t *testing.T, c *modeltest.Cluster, system string, source state.Source) (diff.Manifest, diff.Plan) {
	t.Helper()
	model, diags := config.ParseKnown(source)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	images := map[string]string{}
	for _, s := range model.Services {
		if s.HasImage() {
			images[s.Name] = c.Image
		}
	}
	m, diags := plan.Compose{State: c.S, System: system, Model: model, Packages: images}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	p := diff.Diff(c.S, system, m)
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: source, Packages: images, At: modeltest.Epoch})...)
	return m, p
}

var unlinkedProject = modeltest.Service("db", "state {}") + modeltest.Service("files", "state {}") + modeltest.Service("web", "")

func TestComposeProjectSharesNode(t *testing.T) {
	t.Parallel()
	c := siteOf(t, "n1", "n2", "n3")
	first, _ := deployProject(t, c, "default", unlinkedProject)
	c.Settle()
	grown, p := deployProject(t, c, "default", unlinkedProject+modeltest.Service("index", "state {}")+modeltest.Service("cron", ""))
	if got := sharing(grown.Instances); got != "cron+db+files+index+web" || len(p.Gone) > 0 {
		t.Errorf("%s, by %v", got, p.Changes)
	}
	other, _ := deployProject(t, c, "other", unlinkedProject)
	if got := sharing(slices.Concat(first.Instances, other.Instances)); got != "db+files+web db+files+web" {
		t.Errorf("two projects: %s", got)
	}
}

func TestSpreadProjectStaysSpread(t *testing.T) {
	t.Parallel()
	c := siteOf(t, "n1", "n2", "n3")
	spread := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, unlinkedProject)}
	spread.Model.Distribution.HasStrategy = true // as releases before 1cc8dc8 placed it
	m, diags := spread.Run()
	if diags.HasErrors() || sharing(m.Instances) != "db files web" {
		t.Fatal(sharing(m.Instances), diags)
	}
	source := state.Source{Files: map[string][]byte{"compose.hcl": []byte(unlinkedProject)}}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: "spread", Kind: state.KindDeploy, Source: source, At: modeltest.Epoch})...)
	c.Settle()
	if p, diags := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(1), nil); diags.HasErrors() || !p.Empty() {
		t.Errorf("after the upgrade: %v %v", p.Changes, diags)
	}
	if _, p := deployProject(t, c, "default", unlinkedProject); !p.Empty() {
		t.Errorf("deployed again: %v", p.Changes)
	}
}
