package compose

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

func TestModelHasNoValue(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("hush\n", state.MaxSecret/2)
	m := load(t, web+`    entrypoint: [hush1]
    command: hush2 --flag=hush3$A
    environment: {LITERAL: hush4, AROUND: "hush5${A}hush6", FROM_SHELL: , a.very.long.name.that.would.not.fit.into.the.name.of.a.secret: hush7, LARGE: $LARGE}
    env_file: [.env, web.env]
    healthcheck: {test: [CMD, hush8]}
    configs: [text, variable]
  job: {image: x, command: [hush9], x-isonomia: {schedule: "@daily"}}
configs: {text: {content: "hush10 $A\n"}, variable: {environment: A}}`, files{".env": "A=hush11\nLARGE='" + large + "'", "web.env": "B=hush12"}).Translate(nil)
	has(t, m, `"hush5${secret.A}hush6"`, `"hush10 ${secret.A}\n"`, "content = secret.A", strings.Repeat(`hush\n`, state.MaxSecret/2))
	if text := string(m.Source.Files[ModelFile]); strings.Contains(text, "hush") || strings.Contains(text, "shell") {
		t.Errorf("the model has values:\n%s", text)
	}
	for name, value := range m.Secrets {
		if !state.ValidSecret(name) || len(value) > state.MaxSecret {
			t.Errorf("the cluster would refuse the secret %s with %d bytes", name, len(value))
		}
	}
	if got := state.SecretsOfTranslation(m.Source); !maps.Equal(got, m.tree.secrets()) || len(got) != len(m.Secrets) {
		t.Errorf("the cluster finds the secrets %v", got)
	}
}

func TestSealingRestartsNothing(t *testing.T) {
	t.Parallel()
	const yaml = web + `    entrypoint: [run]
    command: serve --level $LEVEL
    env_file: web.env
    environment: {MODE: fast, URL: "pg://me:${DB_PASSWORD}@db", ROOT_PASSWORD: $X, MAIL: $MAIL}`
	const deployed = `system = "my-shop"
service "web" {
  type = "image"
  image = "web"
  run {
    entrypoint = ["run", "serve", "--level", "3"]
    env = {
      API_TOKEN = secret.web-API_TOKEN
      MAIL = secret.MAIL
      MODE = "fast"
      ROOT_PASSWORD = secret.web-ROOT_PASSWORD
      URL = "pg://me:${secret.DB_PASSWORD}@db"
      ZONE = "CET"
    }
  }
}`
	more := files{".env": "LEVEL=3\nDB_PASSWORD=hush1\nX=hush2\nHOST=mail\nMAIL=smtp://me:hush3@$HOST", "web.env": "API_TOKEN=hush4\nZONE=CET"}
	translate := func(yaml string, selection Selection) *Model {
		p := load(t, yaml, more)
		p = Load(t.Context(), Options{Dir: p.Dir, Deployed: &Deployed{Model: deployed}})
		p.Selection = selection
		return p.Translate(nil)
	}
	m := translate(yaml, Selection{})
	has(t, m, `entrypoint = ["run"] command = ["serve", "--level", "3"]`)
	want := map[string]string{"DB_PASSWORD": "hush1", "web-ROOT_PASSWORD": "hush2", "MAIL": "smtp://me:hush3@mail", "web-API_TOKEN": "hush4"}
	if got, was := valuesOf(m.tree.block("service", "web")), valuesOf(parseTree([]byte(deployed)).block("service", "web")); fmt.Sprint(got) != fmt.Sprint(was) || !maps.Equal(m.Secrets, want) {
		t.Errorf("an unchanged service gets %v and the secrets %q", got, m.Secrets)
	}
	for why, m := range map[string]*Model{
		"another value": translate(strings.Replace(yaml, "fast", "slow", 1), Selection{}),
		"another image": translate(strings.Replace(yaml, "image: web", "image: web:2", 1), Selection{}),
		"a recreation":  translate(yaml, Selection{Recreates: true}),
	} {
		if text := string(m.Source.Files[ModelFile]); m.Diagnostics.HasErrors() || strings.Contains(text, "CET") || strings.Contains(text, "serve") {
			t.Errorf("after %s, the model is\n%s%v", why, text, m.Diagnostics)
		}
	}
}

func TestLargeProjectFitsIntoTheCluster(t *testing.T) {
	t.Parallel()
	const services, variables = 100, 50
	yaml, more := "services:\n", files{}
	for i := range services {
		yaml += fmt.Sprintf("  s%d: {image: x, env_file: s%[1]d.env}\n", i)
		for j := range variables {
			more[fmt.Sprintf("s%d.env", i)] += fmt.Sprintf("VARIABLE_%d=%s\n", j, label.WithHashSuffix("value", fmt.Sprint(i, j)))
		}
	}
	p := load(t, yaml, more)
	m := p.Translate(nil)
	if has(t, m); len(m.Secrets) != services*variables || len(m.Secrets) > state.MaxSecrets/10 {
		t.Errorf("it has %d secrets", len(m.Secrets))
	}
	p = reload(t, p, deploy(t, m))
	p.Selection = Selection{KeepsOthers: true, KeepsOrphans: true}
	isSameModel(t, p.Translate(nil), m)
}

// withValues fills the present values of the default system's secrets into a text.
func (c site) withValues(text string) string {
	values := map[string][]byte{}
	for _, secret := range c.S.Secrets.Prefix("default/") {
		values[secret.Name] = secret.Newest().Box
	}
	return state.FillSecrets(text, values)
}

// update deploys a model as the default system, and returns the reasons in its plan.
func (c site) update(m *Model) (reasons []string) {
	c.t.Helper()
	p, err := c.commit("default", m, plan.DeployOptions{Only: m.Selected})
	testkit.Check(c.t, err)
	c.Settle()
	for _, change := range p.Changes {
		reasons = append(reasons, change.Service+": "+strings.Join(change.Reasons, ", "))
	}
	return reasons
}

func TestPlanNamesTheValuesThatChanged(t *testing.T) {
	t.Parallel()
	const yaml = web + "    command: serve a\n    environment: {MODE: b, URL: 'c/$HOST', SAME: same}\n    healthcheck: {test: d}"
	for edit, want := range map[[2]string]string{
		{"serve a", "serve x"}:           "web: its command changed",
		{"serve a", "serve a x"}:         "web: its command changed",
		{"MODE: b", "MODE: x"}:           "web: env MODE changed",
		{"MODE: b", "NEW: b"}:            "web: env MODE changed, env NEW changed",
		{"test: d", "test: [CMD, d, x]"}: "web: its health check changed",
		{"c/", "x/"}:                     "web: env URL changed",
		{"HOST=e", "HOST=x"}:             "web: secret HOST changed",
		{"test: d", "test: x"}:           "web: its health check changed",
		{"SAME: same", "SAME: same "}:    "",
	} {
		c := newSite(t)
		c.update(load(t, yaml, files{".env": "HOST=e"}).Translate(nil))
		replace := strings.NewReplacer(edit[0], edit[1]).Replace
		if got := strings.Join(c.update(load(t, replace(yaml), files{".env": replace("HOST=e")}).Translate(nil)), "; "); got != want {
			t.Errorf("after %s became %s, the plan says %q, want %q", edit[0], edit[1], got, want)
		}
	}
}

func TestOtherServicesKeepTheirValues(t *testing.T) {
	t.Parallel()
	p, c := load(t, "services: {web: {image: web, environment: [MODE]}, db: {image: db, environment: [MODE]}}", files{".env": "MODE=old"}), newSite(t)
	m := p.Translate(nil)
	c.update(m)
	write(t, p, ".env", "MODE=new")
	for _, step := range []struct{ service, want string }{{"web", "web: secret MODE changed"}, {"web", ""}, {"db", "db: secret MODE changed"}} {
		p = reload(t, p, deploy(t, m))
		p.Selection = Selection{Services: []string{step.service}, KeepsOthers: true}
		m = p.Translate(nil)
		if got := strings.Join(c.update(m), "; "); got != step.want {
			t.Errorf("up %s says %q, want %q", step.service, got, step.want)
		}
	}
}

func TestTextGoesBackWithItsModel(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	for _, version := range []string{"old", "new"} {
		c.update(load(t, web+"    environment: {A: "+version+", B: $B}", files{".env": "B=" + version}).Translate(nil))
	}
	secrets := diff.SecretsToRestore(c.S, c.Intent(1))
	if got := fmt.Sprint(secrets.Versions(false), secrets.Versions(true)); got != "map[B:1 text--web--A:1] map[text--web--A:1]" {
		t.Errorf("a rollback restores, without and with --keep-secrets: %s", got)
	}
}

func TestSecretsLeaveWithTheHistory(t *testing.T) {
	t.Parallel()
	c, deployments := newSite(t), state.MaxIntents+10
	c.Must(state.SetSecret{System: "default", Name: "by-hand", Version: state.SecretVersion{Number: 1, Box: []byte("x")}})
	for i := range deployments {
		c.update(load(t, web+fmt.Sprintf("    environment: {V%d: x}", i), nil).Translate(nil))
	}
	for _, in := range c.S.Intents.All() {
		if name := fmt.Sprintf("default/text--web--V%d", in.Number-1); !c.S.Secrets.Has(name) {
			t.Errorf("%s is gone, although a rollback needs it", name)
		}
	}
	if c.S.Secrets.Has("default/text--web--V0") || !c.S.Secrets.Has("default/by-hand") {
		t.Errorf("%d secrets are left of %d deployments", c.S.Secrets.Len(), deployments)
	}
}

func TestReplicatedDatabaseGetsItsSealedCommand(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	_, err := c.deploy("default", "services: {db: {image: postgres, command: -c fsync=on, volumes: ['pg:/var/lib/postgresql/data'], x-isonomia: {database: {replicas: 1}}}}\nvolumes: {pg: }")
	testkit.Check(t, err)
	if spec := c.Instance("db").Spec; len(spec.Secrets) < len(spec.Command) || c.withValues(strings.Join(spec.Command, " ")) != "-c fsync=on" {
		t.Errorf("the command is %q, with the secrets %v", spec.Command, spec.Secrets)
	}
}
