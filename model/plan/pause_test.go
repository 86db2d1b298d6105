package plan_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func webServer(name, version, port, more string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run { command = [%q, \"${self.port.http}\"] }\n port \"http\" {\n%s\n}\n%s\n}\n", name, version, port, more)
}

// TestPausesFollowTheGates compares what a plan says of web with what the gates then do to it.
func TestPausesFollowTheGates(t *testing.T) {
	t.Parallel()
	const onDB, managed, shared = `depends_on = { db = "db" }`, "state { managed = true }", `assign = "shared"`
	web := func(version, more string) string { return webServer("web", version, "", more) }
	db := func(version, more string) string { return webServer("db", version, "", more) }
	on := func(service, node string) string { return modeltest.Pin(service + ` = ["` + node + `"]`) }
	sqlite := "service \"db\" {\n type = \"sqlite-database\"\n}\n"
	chain := func(version string) string {
		return db(version, managed) + webServer("api", version, "", onDB) + web(version, `depends_on = { api = "api" }`)
	}
	fixed := func(name, version, port string) string { return webServer(name, version, "assign = "+port, "") }
	both := modeltest.Pin(`web = ["n1"], db = ["n1"]`)
	for _, test := range []struct{ name, before, after, pause string }{
		{"alone", web("1", ""), web("2", ""), ""},
		{"with a smooth dependency", db("1", "") + web("1", onDB), db("2", "") + web("2", onDB), ""},
		{"the database stays", db("1", managed) + web("1", onDB), db("1", managed) + web("2", onDB), ""},
		{"the database restarts", db("1", managed) + web("1", onDB), db("2", managed) + web("2", onDB), "it has to wait for db"},
		{"through another service", chain("1"), chain("2"), "it has to wait for db"},
		{"in order", db("1", managed) + web("1", ""), db("2", managed) + web("2", `activates_after = ["db"]`), "it has to wait for db"},
		{"the database moves", db("1", managed) + web("1", onDB) + on("db", "n1"), db("1", managed) + web("1", onDB) + on("db", "n2"), "it must stop before db does"},
		{"the database goes", sqlite + web("1", onDB), web("1", ""), "it must stop before db does"},
		{"it moves with its state", web("1", managed) + on("web", "n1"), web("1", managed) + on("web", "n2"), "it has a state"},
		{"it moves", web("1", "") + on("web", "n1"), web("1", "") + on("web", "n2"), "its address changes"},
		{"it moves behind a shared port", webServer("web", "1", shared, "") + on("web", "n1"), webServer("web", "1", shared, "") + on("web", "n2"), ""},
		{"a fixed port stays", fixed("web", "1", "7001"), fixed("web", "2", "7001"), ""},
		{"a fixed port changes", fixed("web", "1", "7001"), fixed("web", "1", "7002"), "its port 7001 closes"},
		{"ports are swapped", fixed("web", "1", "7001") + fixed("db", "1", "7002") + both, fixed("web", "1", "7002") + fixed("db", "1", "7001") + both, "its port 7001 is reassigned to db"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := modeltest.NewCluster(t, 2)
			c.Upgrade()
			c.Run(test.before)
			if got := pauseOf(t, c.Plan(test.after), "web"); got != test.pause {
				t.Fatalf("pause %q, want %q", got, test.pause)
			}
			c.Deploy(test.after)
			for round := 0; test.pause == "" && round < 30; round++ {
				for _, r := range c.S.SystemInstances("default") {
					if c.Advance(r); !slices.ContainsFunc(c.S.ServiceInstances("default", "web"), state.Instance.Answers) {
						t.Fatal("web is interrupted after all")
					}
				}
			}
			c.Settle()
		})
	}
}

func TestFilesInterruptDependents(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	model := func(version string) string {
		return webServer("db", version, "", "") + webServer("web", version, "", `depends_on = { db = "db" }`)
	}
	c.Run(model("1"))
	p := c.Plan(model("2"))
	p.ExplainPauses(c.S, map[string]bool{c.Instance("db").Key: true})
	if pauseOf(t, p, "db") != "it has files in its data directory" || pauseOf(t, p, "web") != "it has to wait for db" {
		t.Errorf("%+v", p.Changes)
	}
}

func pauseOf(t *testing.T, p diff.Plan, service string) string {
	t.Helper()
	i := slices.IndexFunc(p.Changes, func(c diff.Change) bool { return c.Service == service })
	if i < 0 {
		t.Fatalf("%s does not change: %+v", service, p.Changes)
	}
	return p.Changes[i].Pause
}
