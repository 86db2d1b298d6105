package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDeployedDatabasesKeepTheirSQLRights(t *testing.T) {
	t.Parallel()
	database := func(name, settings string) string {
		return fmt.Sprintf("service %q {\n type = \"mysql-database\"\n settings = { %s }\n}\n", name, settings)
	}
	c := modeltest.NewClusterOfVersion(t, 2, 5)
	expect := func(text, service string, confined, warned bool) {
		t.Helper()
		m := c.MustCompose(text)
		for i := range m.Instances {
			m.Instances[i].Spec.Package = "tree"
		}
		warnings := strings.Join(diff.Diff(c.S, m.Instances[0].System, m).Warnings, "\n")
		c.Run(text)
		if got := plan.ConfinedSQL(c.S, c.Instance(service).InstanceSpec); got != confined || strings.Contains(warnings, "SQL files of "+service) != warned {
			t.Errorf("%s is confined: %v; warnings: %q", service, got, warnings)
		}
	}
	refused := func(settings, want string) {
		t.Helper()
		text := database("old", settings)
		if _, diags := c.Compose(text); !strings.Contains(diags.Text(modeltest.Source(text), 200, false), want) {
			t.Errorf("%s: %v", settings, diags)
		}
	}
	old := database("old", "")
	expect(old+modeltest.Pin(`old = ["n1"]`), "old", false, false)
	c.Upgrade()
	refused(`sqlRights = "all"`, `Write "database" or "server"`)
	expect(old+modeltest.Pin(`old = ["n2"]`), "old", false, true)
	expect(old+database("new", ""), "new", true, false)
	expect(old+database("new", `sqlRights = "server"`), "new", false, false)
	expect(database("old", `sqlRights = "database"`), "old", true, false)

	r := c.Instance("old")
	c.Run(database("new", ""))
	c.Must(state.GiveUpState{System: r.System, Service: r.Service, Container: r.Container, Node: r.Node, Epoch: 1})
	expect(old, "old", true, false)
}
