package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

// TestTypeChanged: a service whose data are of one type cannot get another one.
func TestTypeChanged(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	compose := func(typ string) config.Diagnostics {
		_, diags := c.Compose("service \"db\" {\n type = \"" + typ + "\"\n}\n")
		return diags
	}
	if diags := compose("git-repository"); diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Run("service \"db\" {\n type = \"sqlite-database\"\n}\n")
	if diags := compose("sqlite-database"); diags.HasErrors() {
		t.Error(diags)
	}
	if diags := compose("git-repository"); !diags.HasErrors() || !strings.Contains(diags.Error(), "data of the type sqlite-database") {
		t.Errorf("another type: %v", diags)
	}
}

// TestContainerChanged: a database cannot go to another server once it has data, which would stay behind.
func TestContainerChanged(t *testing.T) {
	t.Parallel()
	const provides = "port \"main\" {}\nprovides_container \"postgresql-database\" {\n settings = { postgresqlPort = self.port.main }\n}"
	in := func(server string) string {
		return modeltest.Service("a", provides) + modeltest.Service("b", provides) +
			"service \"db\" {\n type = \"postgresql-database\"\n container = \"" + server + "\"\n}\n"
	}
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Deploy(in("a"))
	c.MustCompose(in("b")) // it never ran, and has no data
	c.Settle()
	c.MustCompose(in("a"))
	if _, diags := c.Compose(in("b")); !diags.HasErrors() || !strings.Contains(diags.Error(), `is in service "a", but the model now puts the service in service "b"`) {
		t.Errorf("another server: %v", diags)
	}
}
