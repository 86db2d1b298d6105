package plan_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func newContainerCluster(t *testing.T) *modeltest.Cluster {
	c := newPGCluster(t, 3).Cluster
	c.Image = strings.Repeat("ab", 32)
	c.Announce(state.AttrRuntime, "runc", "n1", "n2", "n3")
	return c
}

func TestPlacementFollowsTheFlagsForContainers(t *testing.T) {
	t.Parallel()
	for run, allows := range map[string]string{`devices = ["/dev/dri"]`: "device:/dev/dri", "privileged = true": "privileged", "host_network = true": "host-network"} {
		c, model := newContainerCluster(t), containerWith("", run)
		flag, _, _ := strings.Cut("--allow-"+allows, ":")
		if _, diags := c.Compose(model); !diags.HasErrors() || !strings.Contains(diags[0].Summary+diags[0].Detail+diags[0].Hint, flag) {
			t.Errorf("%s without %s: %+v", run, flag, diags)
		}
		c.Announce(state.AttrAllows, allows, "n3")
		c.Run(model)
		if node := c.S.NodeName(c.Instance("app").Node); node != "n3" {
			t.Errorf("%s runs on %s", run, node)
		}
	}
}

func TestNeighbourFollowsTheOwnerOfItsNetwork(t *testing.T) {
	t.Parallel()
	c := newContainerCluster(t)
	model := func(hostname string) string {
		return containerWith("", `network_of = "vpn"`) + strings.Replace(containerWith("", `hostname = "`+hostname+`"`), `"app"`, `"vpn"`, 1)
	}
	together := func() state.Instance {
		t.Helper()
		app, vpn := c.Instance("app"), c.Instance("vpn")
		if app.Node != vpn.Node || app.Phase != state.Active || !slices.Equal(app.DependsOn, []string{vpn.Key}) || !app.Update.StopFirst || !vpn.Update.StopFirst {
			t.Fatalf("the neighbour is %+v, and the owner %+v", app, vpn)
		}
		return app
	}
	c.Run(model("one"))
	first := together()
	c.Run(model("two"))
	second := together()
	if second.Key == first.Key {
		t.Error("the neighbour stayed in the network of the replaced owner")
	}
	c.Down(c.S.NodeName(second.Node))
	c.Decide()
	c.Settle()
	if together().Node == second.Node {
		t.Error("the two did not fail over")
	}
}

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
