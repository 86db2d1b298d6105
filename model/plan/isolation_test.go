package plan_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIsolationNeedsARuntimeAndNoRights(t *testing.T) {
	t.Parallel()
	const text = `service "web" {
  type      = "image"
  image     = "web:1"
  isolation = "container"
  run {
    user         = "root"
    capabilities = ["NET_ADMIN"]
  }
}`
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	if _, diags := c.Compose(text); !strings.Contains(diags.Text(modeltest.Source(text), 500, false), "install the package runc") {
		t.Error(diags)
	}
	n := c.S.Nodes.At("id-n2")
	a := maps.Clone(n.Attributes)
	a[state.AttrRuntime], a[state.AttrRoot], a[state.AttrAllows] = "runc", "no", state.None
	c.Must(state.UpdateNode{ID: n.ID, Attributes: a, Host: n.Host, StateMax: n.StateMax})
	m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: map[string]string{"web": strings.Repeat("a", 64)}}.Run()
	if diags.HasErrors() || len(m.Instances) != 1 || m.Instances[0].Node != n.ID {
		t.Errorf("%+v: %v", m, diags)
	}
}
