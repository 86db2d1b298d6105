package routing_test

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

func TestAHostedDatabaseIsReachedOnlyWhereItIsActive(t *testing.T) {
	t.Parallel()
	const model = "expose = \"cluster\"\n" + modeltest.HostedDatabase
	c := running(t, model+modeltest.Pin(`db = ["n2"]`))
	c.Deploy(model + modeltest.Pin(`db = ["n3"]`))
	var ways []string
	var table routing.Table
	for range 20 {
		for _, r := range c.S.SystemInstances("default") {
			table = routing.Build(c.S, routing.Local{Node: thisNode}, table)
			ways = append(ways, way(table, "db", 5432), way(table, "db", 3000))
			c.Advance(r)
		}
	}
	if ways = slices.Compact(ways); !slices.Equal(ways, []string{"n2", "held", "n3"}) || way(table, "10.0.0.3", 3000) != "n3" {
		t.Errorf("db: %q; its server: %s", ways, way(table, "10.0.0.3", 3000))
	}
	for _, route := range table.Routes {
		if route.Systems.Admit("other") {
			t.Errorf("%+v is public", route.Target)
		}
	}
}
