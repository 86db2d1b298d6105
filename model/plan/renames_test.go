package plan_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// project is a cluster on which each deployment says what its files declare.
type project struct {
	*modeltest.Cluster
	t       *testing.T
	version int // of every package
}

func newProject(t *testing.T, version int) *project {
	c := modeltest.NewClusterOfVersion(t, 1, version)
	c.Must(state.UpdateNode{ID: "id-n1", Host: "10.0.0.1", Attributes: map[string]string{state.DataAttribute: "/data", state.AttrImages: "yes", state.AttrAllows: "/srv"}})
	return &project{Cluster: c, t: t}
}

// plan plans a model, or an undeploy for "". inactive are the other names in the files.
func (p *project) plan(text string, inactive ...string) (diff.Plan, *config.Model, diff.Draft) {
	p.t.Helper()
	m, d := &config.Model{}, diff.Draft{ID: fmt.Sprint("p", p.Index), Kind: state.KindUndeploy, Packages: map[string]string{}, At: modeltest.Epoch}
	if text != "" {
		m, d.Kind, d.Source = modeltest.Parse(p.t, text), state.KindDeploy, modeltest.Source(text)
		d.Source.Labels = map[string]string{}
		if p.S.IsUpgraded() {
			d.Source.Declared = plan.Declared(m, inactive)
		}
	}
	for _, s := range m.Services {
		if len(s.Packages) > 0 {
			d.Packages[s.Name] = fmt.Sprint(s.Packages[0].Location, p.version)
		} else if s.DataVolume() != "" {
			d.Source.Labels[s.Name] = "volume " + strings.ToUpper(s.Name)
		}
	}
	manifest, diags := plan.Compose{State: p.S, System: "default", Model: m, Packages: d.Packages}.Run()
	if diags.HasErrors() {
		p.t.Fatal(diags)
	}
	return diff.Diff(p.S, "default", manifest), m, d
}

func (p *project) commit(text string, inactive ...string) {
	p.t.Helper()
	changes, _, d := p.plan(text, inactive...)
	p.Must(changes.Commands(d)...)
}

func (p *project) up(text string, inactive ...string) {
	p.t.Helper()
	p.commit(text, inactive...)
	p.Settle()
}

func TestRenames(t *testing.T) {
	t.Parallel()
	service := func(name, kind, more string) string {
		return fmt.Sprintf("service %q {\n type = %q\n%s\n}\n", name, kind, more)
	}
	db := func(name, schema string) string { return service(name, "sqlite-database", `package = "./`+schema+`"`) }
	program := func(name, dir, more string) string {
		return service(name, "process", "package = \"./"+dir+"\"\nrun { command = [\"./main\"] }\n"+more)
	}
	user := func(name, dir, of string) string { return program(name, dir, `depends_on = { db = "`+of+`" }`) }
	image := func(name, from string) string { return service(name, "image", "image = \""+from+"\"\nstate {}") }
	repository := func(name string) string {
		return service(name, "fileset", "package = \"./"+name+"\"\nsettings = { stateDirs = \"data\" }")
	}
	for name, c := range map[string]struct {
		before, after, want string
		inactive            string
		isDown, isUpdated   bool
	}{
		"a database":                    {before: db("a", "x") + user("api", "api", "a"), after: db("b", "x") + user("api", "api", "b"), want: "a>b"},
		"while it is undeployed":        {before: db("a", "x"), after: db("b", "x"), isDown: true, want: "a>b"},
		"with its schema's directory":   {before: db("a", "a") + user("api", "api", "a"), after: db("b", "b") + user("api", "api", "b"), want: "a>b"},
		"with its user":                 {before: db("a", "a") + user("api", "api", "a"), after: db("b", "b") + user("web", "api", "b"), want: "a>b"},
		"a fileset":                     {before: repository("a") + user("api", "api", "a"), after: repository("b") + user("api", "api", "b"), want: "a>b"},
		"a process with a new version":  {before: program("a", "x", "state {}"), after: program("b", "x", "state {}"), isUpdated: true, want: "a>b"},
		"a container with a new tag":    {before: image("a", "redis:7"), after: image("b", "redis:8"), want: "a>b"},
		"a process without data":        {before: program("a", "x", ""), after: program("b", "x", "")},
		"other programs":                {before: program("a", "x", "state {}"), after: program("b", "y", "state {}")},
		"other applications":            {before: db("a", "a") + user("api", "api", "a"), after: db("b", "b") + user("web", "web", "b")},
		"other images":                  {before: image("a", "redis:7"), after: image("b", "nats:2")},
		"one image with other users":    {before: image("a", "redis:7") + user("api", "api", "a"), after: image("b", "redis:7") + user("web", "web", "b")},
		"an addition":                   {before: db("a", "x"), after: db("a", "x") + db("b", "x")},
		"a removal":                     {before: db("a", "x") + db("b", "x"), after: db("b", "x"), isUpdated: true},
		"a removal while undeployed":    {before: db("a", "x") + db("b", "x"), after: db("b", "x"), isDown: true},
		"a profile that is not enabled": {before: image("a", "redis:7"), after: image("b", "redis:7"), inactive: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProject(t, state.StateVersion)
			if p.up(c.before); c.isDown {
				p.up("")
			}
			if c.isUpdated {
				p.version++
			}
			changes, m, d := p.plan(c.after, cmp.Or(c.inactive, "other"))
			var got []string
			for _, r := range plan.Renames(config.ParseKnown, p.S, &changes, m, d, d.Source.Declared) {
				got = append(got, r.Old.Service+">"+r.New.Service)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("the renames are %q, want %q", got, c.want)
			}
		})
	}
}

func TestRenameThatAnEarlierDeploymentLeftUndeployed(t *testing.T) {
	t.Parallel()
	web := modeltest.Service("web", "")
	for declared, want := range map[string]int{"b": 1, "other": 0} {
		p := newProject(t, state.StateVersion)
		p.up(web + imageService("a", "state {}"))
		p.up(web, declared)
		changes, m, d := p.plan(web + imageService("b", "state {}"))
		if got := plan.Renames(config.ParseKnown, p.S, &changes, m, d, d.Source.Declared); len(got) != want {
			t.Errorf("after files with %s, the renames are %+v", declared, got)
		}
	}
}
