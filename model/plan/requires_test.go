package plan_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// announce has a node say something more of itself.
func announce(c *modeltest.Cluster, node, attribute, value string) {
	for _, n := range c.S.Nodes.All() {
		if n.Name == node {
			attributes := map[string]string{attribute: value}
			for k, v := range n.Attributes {
				if k != attribute {
					attributes[k] = v
				}
			}
			c.Must(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: state.StateVersion})
		}
	}
}

// TestRequires: a service leaves a node that turns out to lack a program, and stays where all lack it, to say so.
func TestRequires(t *testing.T) {
	t.Parallel()
	model := modeltest.Service("web", `requires = ["tool", "python3 >= 3.11"]`)
	c := modeltest.NewCluster(t, 2)
	c.Upgrade()
	c.Deploy(model)
	first, other := strings.TrimPrefix(c.Where(), "web@"), "n1"
	if first == other {
		other = "n2"
	}
	announce(c, first, state.AttrLacks, "other, python3 >= 3.11")
	c.Decide()
	if got := c.Where(); got != "web@"+other {
		t.Errorf("%s lacks it: %s", first, got)
	}
	if _, diags := c.Compose(model); diags.HasErrors() {
		t.Error(diags)
	}
	announce(c, other, state.AttrLacks, "tool")
	c.Decide()
	if got := c.Where(); !strings.HasPrefix(got, "web@") {
		t.Errorf("both lack something: %q", got)
	}
	if _, diags := c.Compose(model); !strings.Contains(diags.Error(), `no node may run service "web"`) || !strings.Contains(diags[0].Detail, "the node does not have python3 >= 3.11") {
		t.Errorf("a new deployment: %+v", diags)
	}
}

// TestPackagesBySystem: a service gets the package of its node's system, and no node without one.
func TestPackagesBySystem(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 3)
	for node, arch := range map[string]string{"n1": "riscv64", "n2": "arm64", "n3": "amd64"} {
		announce(c, node, state.AttrOS, "linux")
		announce(c, node, state.AttrArch, arch)
	}
	model := modeltest.Parse(t, modeltest.Service("web", "instances = 2\npackage = { \"linux/amd64\" = \"./a\", \"linux/arm64\" = \"./b\" }"))
	m, diags := plan.Compose{State: c.S, System: "default", Model: model, Packages: map[string]string{"web@linux/amd64": "tree-a", "web@linux/arm64": "tree-b"}}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	for _, r := range m.Instances {
		if want := map[string]string{"id-n3": "tree-a", "id-n2": "tree-b"}[r.Node]; r.Spec.Package != want || want == "" {
			t.Errorf("%s has the package %q", r.Node, r.Spec.Package)
		}
	}
}

// TestOneSourceForAll: what was built, and an image, runs on nodes for which that was done, also when others join later.
func TestOneSourceForAll(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 2)
	for node, arch := range map[string]string{"n1": "arm64", "n2": "amd64"} {
		announce(c, node, state.AttrOS, "linux")
		announce(c, node, state.AttrArch, arch)
	}
	model := modeltest.Parse(t, modeltest.Service("web", "instances = \"all\"\npackage = \"./a\"\nbuild { command = [\"make\"] }"))
	for name, tc := range map[string]struct {
		packages map[string]string
		want     string
	}{
		"both":                 {map[string]string{"web": "x", "web@linux/amd64": "x", "web@linux/arm64": "y"}, "id-n1 y, id-n2 x"},
		"one":                  {map[string]string{"web": "x", "web@linux/amd64": "x"}, "id-n2 x"},
		"an earlier release's": {map[string]string{"web": "x"}, "id-n1 x, id-n2 x"},
	} {
		m, diags := plan.Compose{State: c.S, System: "default", Model: model, Packages: tc.packages}.Run()
		var got []string
		for _, r := range m.Instances {
			got = append(got, r.Node+" "+r.Spec.Package)
		}
		if slices.Sort(got); diags.HasErrors() || strings.Join(got, ", ") != tc.want {
			t.Errorf("%s: %q, %v", name, got, diags)
		}
	}
}
