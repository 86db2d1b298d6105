package plan_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Another value of a secret restarts who is given it, even through the settings of a dependency, and nobody else.
func TestSecretsRestartTheirUsers(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	set := func(name string, number uint64) {
		c.Must(state.SetSecret{System: "default", Name: name, Version: state.SecretVersion{Number: number, Box: []byte{byte(number)}}})
	}
	text := `
service "cache" {
  type     = "redis"
  port "main" {}
  settings = { redisPassword = secret.cache }
}
service "web" {
  type       = "process"
  depends_on = ["cache"]
  run {
    command = ["web"]
    env     = { CACHE_PASSWORD = dep.cache.password }
  }
}
service "other" {
  type = "process"
  run {
    command = ["other"]
    env     = { API_TOKEN = "abcdef", TOKEN_FILE = "/etc/token", DB = "postgres://u:pw@h/db" }
  }
}
`
	if _, diags := c.Compose(text); !strings.Contains(diags.Error(), `services.hcl:5:32: secret "cache" is not set`) {
		t.Errorf("unset: %v", diags)
	}
	set("cache", 1)
	p := c.Plan(text)
	if len(p.Warnings) != 2 || !strings.Contains(p.Warnings[0], "API_TOKEN of other looks like a password") || !strings.Contains(p.Warnings[1], "DB of other") {
		t.Errorf("warnings: %q", p.Warnings)
	}
	c.Run(text)
	c.Unchanged(text)
	set("unused", 1)
	if got := c.Decide(); got != nil {
		t.Errorf("decided %v", got)
	}
	set("cache", 2)
	var changed []string
	for _, change := range c.Plan(text).Changes {
		changed = append(changed, change.Service+": "+strings.Join(change.Reasons, ", "))
	}
	if !slices.Equal(changed, []string{"cache: secret cache changed", "web: secret cache changed, cache, which it depends on, is replaced"}) {
		t.Errorf("changes: %q", changed)
	}
	if got := c.Decide(); !slices.Contains(got, state.KindAdapt) {
		t.Errorf("decided %v", got)
	}
}

// Each service that uses a database's URL has a login of its own there. The database itself stays as it is.
func TestURLs(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	text := `
service "db" {
  type = "postgresql-database"
}
service "web" {
  type       = "process"
  depends_on = { store = "db" }
  run {
    command = ["web"]
    env     = { DATABASE = dep.store.url }
  }
}
`
	c.Run(text)
	p := c.Plan(text + strings.NewReplacer(`"web"`, `"worker"`).Replace(text[strings.Index(text, `service "web"`):]))
	if len(p.Added) != 1 || len(p.Changes) != 1 {
		t.Fatalf("one more user: %+v", p.Changes)
	}
	r := p.Added[0]
	if url := r.Spec.Env["DATABASE"]; !strings.HasPrefix(url, "postgres://db~worker:"+state.SecretPlaceholder("db.worker.password")+"@") || r.Spec.Secrets["db.worker.password"] != 1 {
		t.Errorf("it is given %s with %v", url, r.Spec.Secrets)
	}
}

// A service that needs a password and was given none has a secret that the cluster makes, and so have those that depend on it.
func TestPasswordsAreMade(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	text := `
service "cache" {
  type = "redis"
  port "main" {}
}
service "web" {
  type       = "process"
  depends_on = ["cache"]
  run {
    command = ["web"]
    env     = { CACHE_PASSWORD = dep.cache.password }
  }
}
`
	p := c.Plan(text)
	for _, r := range p.Added {
		if r.Spec.Secrets["cache.password"] != 1 {
			t.Errorf("%s is given %v", r.Service, r.Spec.Secrets)
		}
		if got := r.Spec.Env["CACHE_PASSWORD"]; r.Service == "web" && !slices.Equal(state.SecretsIn(got), []string{"cache.password"}) {
			t.Errorf("the password stands in the clear: %q", got)
		}
	}
	if len(p.Added) != 2 || len(p.Warnings) > 0 {
		t.Errorf("%d instances, warnings %q", len(p.Added), p.Warnings)
	}
	c.Run(text)
	c.Unchanged(text)
}
