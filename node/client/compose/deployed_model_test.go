package compose

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestValuesDoNotPassForPartsOfTheDeployedModel(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    environment: {A: secret.API_TOKEN}", nil)
	first := p.Translate(nil)
	if secrets := parseTree([]byte(withTexts(first))).secrets(); len(secrets) > 0 {
		t.Errorf("the model refers to %v", secrets)
	}
}

func TestRespelledServices(t *testing.T) {
	t.Parallel()
	const deployed = "image: web, volumes: [/a, './app.conf:/b:ro']"
	project := func(keys string) string { return "services: {web: {" + keys + "}}" }
	p := load(t, project(deployed), files{"app.conf": "green"})
	d := deploy(t, p.Translate(nil))
	d.Packages = map[string]string{"web": "same"}
	for _, c := range []struct {
		keys, image string
		want        bool
	}{
		{deployed, "same", false},
		{"image: web, volumes: [/c, /a]", "same", false},
		{"image: web, volumes: ['./app.conf:/b:ro', /a]", "same", true},
		{"image: 'web:1'", "same", true},
		{"image: 'web:2'", "other", false},
	} {
		write(t, p, "compose.yaml", project(c.keys))
		if got := reload(t, p, d).Translate(nil).Respelled(map[string]string{"web": c.image}); (got != nil) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestLayoutOfTheDeployedModelDoesNotMatter(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    environment: {A: b}\n    volumes: ['/srv:/a:ro']\n    x-isonomia: {ingress: {host: a.test, port: 80}}\n  db: {image: db}", nil)
	m := p.Translate(nil)
	d := deploy(t, m)
	d.Model = "# translation 2\n" + strings.NewReplacer("\n\n", "\n", "\n  ", "\n\t", " = ", "=").Replace(d.Model)
	p = reload(t, p, d)
	p.Selection = Selection{Services: []string{"db"}, KeepsOthers: true}
	again := p.Translate(nil)
	m.Secrets = nil // those of web, which is not deployed again
	if isSameModel(t, again, m); len(again.unapplied) > 0 || !d.IsCalled("my-shop") || !d.hasMountAt("web", "/a") || d.hasMountAt("db", "/a") {
		t.Errorf("%v count as changed in\n%s", again.unapplied, d.Model)
	}
}

func TestPrivateNetworksAreRememberedUntilAllServicesHaveJoined(t *testing.T) {
	t.Parallel()
	const services = web + "    networks: [proxy]\n  db: {image: db, networks: [proxy]}\n"
	p := load(t, services+"networks: {proxy: }", nil)
	d := deploy(t, p.Translate(nil))
	d.Translation.PrivateNetworks = true
	write(t, p, "compose.yaml", services+"networks: {proxy: {external: true}}")
	for _, step := range []struct{ named, joined []string }{
		{[]string{"web"}, []string{"proxy"}}, {[]string{"web"}, nil}, {nil, []string{"proxy"}}, {nil, nil},
	} {
		p = reload(t, p, d)
		p.Selection.Services, p.Selection.KeepsOthers = step.named, true
		m := p.Translate(nil)
		if d = deploy(t, m); !slices.Equal(m.JoinedNetworks, step.joined) || m.Translation.PrivateNetworks != (step.named != nil) {
			t.Fatalf("%+v: joins %v, and leaves %+v", step, m.JoinedNetworks, m.Translation)
		}
	}
}

func TestSystemIsKnownWithoutLoading(t *testing.T) {
	t.Parallel()
	for want, given := range map[string]files{
		"my-shop":  {"compose.yaml": "include: [more.yaml]\n" + web, "more.yaml": "name: included\nservices: {db: {image: db}}"},
		"written":  {"compose.yaml": "name: written\n" + web},
		"override": {"compose.yaml": "name: written\n" + web, "compose.override.yaml": "name: override"},
		"a-test":   {"compose.yaml": "name: a_${STAGE:-dev}\n" + web, ".env": "STAGE=test"},
		"given":    {"compose.yaml": "name: written\n" + web, ".env": "COMPOSE_PROJECT_NAME=given"},
	} {
		opts := Options{Dir: filepath.Join(t.TempDir(), "My_Shop")}
		testkit.WriteFiles(t, opts.Dir, given)
		if got, known := SystemOf(opts); got != want || !known || Load(t.Context(), opts).Translate(nil).Config.System != want {
			t.Errorf("%v: %s (known: %v), want %s", given, got, known, want)
		}
	}
}
