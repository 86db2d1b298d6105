package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// clientOfAll returns a model whose service web has this run block, and depends on one database of each type.
func clientOfAll(run string) string {
	return database("pg", "postgresql-database", "") + database("my", "mysql-database", `settings = { mysqlPort = 3307, mysqlDatabase = "shop" }`) +
		database("kv", "redis", `port "main" { assign = 7000 }`) + "locals {\n db = dep.pg\n}\n" +
		database("web", "process", "depends_on = [\"pg\", \"my\", \"kv\"]\nrun {\n"+run+"\n}")
}

func TestConnectionOutputs(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	for expr, want := range map[string]string{
		`[dep.pg.host, dep.pg.port, dep.pg.database, dep.pg.user, dep.pg.password]`:      "10.0.0.1 5432 pg pg~web /pg.web.password",
		`[dep.my.host, dep.my.port, dep.my.database, dep.my.user, dep.my.password]`:      "10.0.0.1 3307 shop shop~web /my.web.password",
		`[dep.kv.host, dep.kv.port.main, dep.kv.database, dep.kv.user, dep.kv.password]`: "10.0.0.1 7000 0 default /kv.password",

		`[dep.kv.url]`:                       "redis://default:%2Fkv.password@10.0.0.1:7000/0",
		`[local.db.user, local.db.password]`: "pg~web /pg.web.password",
		`[for d in dep.pg.all : d.password]`: "/pg.web.password",
		`dep.my.all[*].user`:                 "shop~web",
		`[self.state]`:                       "/data/n1/state/default/web",

		// What earlier releases could evaluate has not changed.
		`[dep.pg.user, dep.kv.password]`:          "postgres /kv.password",
		`concat(keys(dep.my), [dep.kv.password])`: "all database host node port service socket /kv.password",
		`keys(dep.kv)`: "all host node password port service",
		`keys(self)`:   "host node port service",
	} {
		var spec state.Spec
		for _, r := range c.MustCompose(clientOfAll("command = [\"web\"]\nenv = { V = join(\" \", " + expr + ") }")).Instances {
			if r.Service == "web" {
				spec = r.Spec
			}
		}
		values := map[string][]byte{}
		for name := range spec.Secrets {
			values[name] = []byte("/" + name)
		}
		if got := state.FillSecrets(spec.Env["V"], values); got != want {
			t.Errorf("%s is %q, want %q", expr, got, want)
		}
	}
}

func TestConnectionOutputsRefused(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	refused := func(expr, want string) {
		t.Helper()
		if _, diags := c.Compose(clientOfAll(`command = ["web", ` + expr + `]`)); !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("%s: %v, want %q", expr, diags, want)
		}
	}
	for _, secret := range []string{"dep.pg.password", "dep.my.password", "dep.kv.url"} {
		refused(secret, "every user on the node could read secret")
	}
}
