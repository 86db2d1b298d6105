package config_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestExposeHasADefaultForTheModel(t *testing.T) {
	t.Parallel()
	m := modeltest.Parse(t, modeltest.Service("db", `aliases = ["store", "my_db.example.org"]
port "sql" { allow = ["b", "a", "b"] }
port "admin" {}
port "http" { expose = "public" }
port "local" {
  protocol = "unix"
  listen   = "fds"
}`)+modeltest.Service("quiet", "")+"variable \"e\" { default = \"cluster\" }\nexpose = var.e\n")
	want := &state.Network{Closed: []string{"admin", "sql"}, Allow: map[string][]string{"sql": {"a", "b"}}, Aliases: []string{"my_db.example.org", "store"}}
	if diff := cmp.Diff(want, m.Service("db").Network); diff != "" || m.Service("quiet").Network != nil {
		t.Error(diff, m.Service("quiet").Network)
	}
}

func TestBadNetworkAttributes(t *testing.T) {
	t.Parallel()
	other := modeltest.Service("cache", modeltest.Port+"\naliases = [\"kv\"]")
	alias := func(name string) string { return modeltest.Port + "\naliases = [\"" + name + "\"]" }
	for body, want := range map[string]string{
		`port "a" { expose = "private" }`:                `expose cannot be "private"`,
		`port "a" { allow = ["x"] }`:                     "is public",
		`port "a" { allow = ["10.0.0.0/8"] }`:            "cannot be the name of a system",
		`aliases = ["x"]`:                                "has no port",
		`aliases = [` + strings.Repeat(`"x",`, 65) + `]`: "the limit is 64",
		alias("cache"):                                   "a service already has that name",
		alias("kv"):                                      `alias of "cache" already`,
		alias("n1.cache"):                                "belong to the instances",
		alias("db.shop.internal"):                        "reserved",
		alias("localhost"):                               "reserved",
		alias("10.0.0.1"):                                "not a valid host name",
		alias(`a\nb`):                                    "not a valid host name",
	} {
		_, diags := config.ParseKnown(modeltest.Source(other + modeltest.Service("db", body)))
		var said string
		for _, d := range diags {
			said += d.Summary + "\n"
		}
		if !strings.Contains(said, want) {
			t.Errorf("%s: want %q, got %q", body, want, said)
		}
	}
}
