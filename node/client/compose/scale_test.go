package compose

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
)

func TestScale(t *testing.T) {
	t.Parallel()
	const onTwoNodes = "    x-isonomia: {placement: {instances: 2}}\n"
	withVolume := image.Config{Volumes: []string{"/data"}}
	for name, c := range map[string]struct {
		yaml, edit string
		image      image.Config
		count      int
		noRecreate bool
		want       []string
		refusal    string
	}{
		"containers":              {count: 3, want: []string{"per_node = 3", "!instances"}},
		"fewer":                   {yaml: "    scale: 3\n", count: 1, want: []string{"!per_node"}},
		"more than none":          {yaml: "    deploy: {replicas: 0}\n", count: 2, want: []string{"per_node = 2"}},
		"none":                    {count: 0, want: []string{`!service "web"`}},
		"divided among the nodes": {yaml: onTwoNodes, count: 4, want: []string{"instances = 2", "per_node = 2"}},
		"a node for each":         {yaml: onTwoNodes, count: 3, want: []string{"instances = 3", "!per_node"}},
		"on every node":           {yaml: "    deploy: {mode: global}\n", count: 2, refusal: "runs once on every node"},
		"as it is deployed":       {count: 2, noRecreate: true, want: []string{"per_node = 2"}},
		"two versions":            {edit: "    user: other\n", count: 2, noRecreate: true, refusal: "its definition has changed"},
		"fewer of an old version": {yaml: "    scale: 3\n", edit: "    user: other\n", count: 2, noRecreate: true, want: []string{"per_node = 2", "!other"}},
		"anonymous volumes":       {yaml: "    volumes: [/cache]\n", image: withVolume, count: 2, noRecreate: true, want: []string{"per_node = 2", `from = "anonymous-web-cache"`, `from = "anonymous-web-data"`}},
		"a new anonymous volume":  {edit: "    volumes: [/cache]\n", image: withVolume, count: 2, noRecreate: true, refusal: "its definition has changed"},
		"a port of the image":     {image: image.Config{Ports: []string{"80/tcp"}}, count: 2, noRecreate: true, want: []string{"per_node = 2"}},
		"the same number":         {edit: "    user: other\n", count: 1, noRecreate: true, want: []string{"!other"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const db = "  db: {image: db}\n"
			p := load(t, web+c.yaml+db, nil)
			images := map[string]image.Config{"web": c.image}
			d := deploy(t, p.Translate(images))
			write(t, p, "compose.yaml", web+c.yaml+c.edit+db)
			p = Load(t.Context(), Options{Dir: p.Dir, Deployed: d, Scale: map[string]int{"web": c.count}})
			p.Selection = Selection{KeepsOthers: true, NoRecreate: c.noRecreate}
			if m := p.Translate(images); c.refusal == "" {
				has(t, p.Translate(nil))
				has(t, m, c.want...)
			} else if !m.Diagnostics.HasErrors() || !strings.Contains(m.Diagnostics.Error(), c.refusal) {
				t.Errorf("not refused with %q: %v", c.refusal, m.Diagnostics)
			}
		})
	}
}

func TestScaleToZeroRemovesADependency(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    depends_on: [db, cache]\n  db: {image: db}\n  cache: {image: cache}", nil)
	p = Load(t.Context(), Options{Dir: p.Dir, Deployed: deploy(t, p.Translate(nil)), Scale: map[string]int{"db": 0}})
	p.Selection = Selection{Services: []string{"db"}, KeepsOthers: true}
	has(t, p.Translate(nil), `depends_on = ["cache"]`, `!"db"`)
}

func TestScaleOfADependencyToZero(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    depends_on: [worker]\n  worker: {image: worker, depends_on: [db]}\n  db: {image: db}", nil)
	p = Load(t.Context(), Options{Dir: p.Dir, Scale: map[string]int{"worker": 0}})
	p.Selection = Selection{Services: []string{"web"}, KeepsOthers: true}
	has(t, p.Translate(nil), `service "web"`, `service "db"`, `!"worker"`)
}

func TestScaleOfTheLastServiceToZero(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web)
	p := load(t, web, nil)
	p = Load(t.Context(), Options{Dir: p.Dir, Deployed: deploy(t, p.Translate(nil)), Scale: map[string]int{"web": 0}})
	p.Selection = Selection{Services: []string{"web"}, KeepsOthers: true}
	if change, err := c.commit("default", p.Translate(nil), plan.DeployOptions{}); err != nil || len(change.Gone) != 1 {
		t.Errorf("%v are removed: %v", change.Gone, err)
	}
}

func TestUnchangedServiceBringsBackNoRemovedDependency(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    depends_on: [db]\n  db: {image: db}\n  cache: {image: cache}", nil)
	d := deploy(t, p.Translate(nil))
	d.Undeployed = []string{"db"}
	p = reload(t, p, d)
	p.Selection = Selection{Services: []string{"cache"}, KeepsOthers: true}
	has(t, p.Translate(nil), `service "web"`, `!"db"`)
}

func TestScaleOfAServiceThatIsLeftOut(t *testing.T) {
	t.Parallel()
	p := load(t, web+"  db: {image: db}", nil)
	p = Load(t.Context(), Options{Dir: p.Dir, Scale: map[string]int{"db": 2}})
	p.Selection = Selection{Services: []string{"web"}, KeepsOthers: true}
	if m := p.Translate(nil); !m.Diagnostics.HasErrors() || !strings.Contains(m.Diagnostics.Error(), "which the command does not deploy") {
		t.Errorf("not refused: %v", m.Diagnostics)
	}
}
