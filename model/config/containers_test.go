package config

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func host(name string) string {
	return `service "` + name + `" {
  type = "process"
  port "main" {}
  run { command = ["x"] }
  provides_container "postgresql-database" {
    settings = { postgresqlPort = self.port.main, postgresqlRuntimeDir = "${self.state}/run" }
  }
}
`
}

// TestContainers: a service gets the settings of the one that hosts it, seen from there, and depends on it. What is unclear is refused.
func TestContainers(t *testing.T) {
	t.Parallel()
	parse := func(text string) (*Model, Diagnostics) {
		return Parse(state.Source{Files: map[string][]byte{"services.hcl": []byte(text)}}, testKnown())
	}
	db := "service \"db\" {\n type = \"postgresql-database\"\n%\n}\n"
	m, diags := parse(host("pg") + strings.Replace(db, "%", ` settings = { postgresqlPort = "1" }`, 1))
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	s := m.Service("db")
	scope := Scope{Service: "db", Deps: map[string][]DepScope{"container": {{Service: "pg", Ports: map[string]int{"main": 8001}, Outputs: map[string]string{"state": "/data/pg"}}}}}
	dir, diags := EvalString(s.Settings["postgresqlRuntimeDir"], scope)
	port, _ := EvalString(s.Settings["postgresqlPort"], scope)
	if s.Container != "pg" || s.DependsOn["container"] != "pg" || dir != "/data/pg/run" || port != "1" || len(diags) > 0 {
		t.Errorf("it is in %q, depends on %v, and has the directory %q and port %q: %v", s.Container, s.DependsOn, dir, port, diags)
	}
	for text, want := range map[string]string{
		host("a") + host("b") + strings.Replace(db, "%", "", 1):                                            `does not say which to use`,
		host("a") + strings.Replace(db, "%", ` container = "b"`, 1):                                        `no service "b" provides a container`,
		host("a") + strings.Replace(db, "%", ` depends_on = { container = "a" }`, 1):                       `is reserved for the service that provides its container`,
		strings.Replace(host("a"), "postgresqlPort", "port", 1):                                            `has no setting "port"`,
		strings.Replace(host("a"), "postgresql-database", "process", 1):                                    `is not a type of service that runs in a container`,
		strings.Replace(host("a"), "self.port.main", "self.port.sql", 1) + strings.Replace(db, "%", "", 1): `has no port "sql"`,
	} {
		if _, diags := parse(text); !strings.Contains(diags.Error(), want) {
			t.Errorf("%s\nnot refused because it %s: %v", text, want, diags)
		}
	}
	if m, diags = parse(host("a") + host("b") + strings.Replace(db, "%", ` container = "b"`, 1)); len(diags) > 0 || m.Service("db").Container != "b" {
		t.Errorf("it is not in b: %v", diags)
	}
}
