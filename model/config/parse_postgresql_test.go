package config

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRefusalsOfPostgreSQLServers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ service, line, want string }{
		{"pg", `settings = { FSync = "OF" }`, "could lose"},
		{"pg", `settings = { fsync = false }`, "could lose"},
		{"pg", `settings = { synchronous_commit = "Local" }`, "could lose"},
		{"pg", `settings = { full_page_writes = 0 }`, "could lose"},
		{"pg", `settings = { Port = 5432 }`, "port block"},
		{"pg", `settings = { include = self.node }`, "Isonomia sets it"},
		{"pg", `settings = { recovery_target_time = "now" }`, "restore --at"},
		{"pg", `settings = { postgresqlVersion = 17 }`, "Set the version"},
		{"pg", `settings = { "fsync " = "off" }`, "not a valid name"},
		{"pg", `settings = { work_mem = "1\nfsync = off" }`, "one line"},
		{"pg", `settings = { a.b = 1, "A.b" = 2 }`, "twice"},
		{"pg", `settings = { postgresqlCollations = "same" }`, `write "any"`},
		{"pg", `settings = { postgresqltls = true }`, `write "require"`},
		{"pg", `instances = 2`, "Write replicas"},
		{"pg", `on_demand {}`, "on_demand"},
		{"pg", `state { managed = false }`, "always managed"},
		{"pg", `state { replicas = 1 }`, "beside type"},
		{"pg", `state { take_over = "5s" }`, "Add replicas"},
		{"pg", `exclusive = false`, "always exclusive"},
		{"pg", `strict = true`, "Add replicas"},
		{"pg", `version = 15.2`, "whole number"},
		{"pg", `package = "./sql"`, "SQL files"},
		{"db", `replicas = 1`, "to the database's server"},
		{"db", `state { managed = false }`, "always managed"},
		{"db", `settings = { postgresqlPort = 1 }`, "decides"},
		{"web", `replicas = 2`, "Write instances"},
		{"web", `health { command = [dep.db.socket] }`, "Use dep.db.url"},
	} {
		files := map[string][]byte{}
		for name, rest := range map[string]string{"pg": `"postgresql"`, "db": `"postgresql-database"`, "web": "\"process\"\n depends_on = [\"db\"]\n run { command = [\"x\"] }"} {
			files[name+".hcl"] = []byte("service \"" + name + "\" {\n" + map[string]string{c.service: c.line}[name] + "\n type = " + rest + "\n}\n")
		}
		_, diags := Parse(state.Source{Files: files}, testKnown())
		if len(diags) != 1 || diags[0].Subject.File != c.service+".hcl" || diags[0].Subject.Line != 2 || !strings.Contains(diags[0].Summary+diags[0].Hint, c.want) {
			t.Errorf("%s: want %q, got %+v", c.line, c.want, diags)
		}
	}
}
