package reconcile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// publisher returns a container that has port 53 of its node. port has further attributes of that port.
func publisher(name, port string) string {
	return fmt.Sprintf("service %q {\n type = \"image\"\n image = \"./image.tar\"\n isolation = \"container\"\n port \"dns\" {\n assign = 53\n to = 53\n%s\n}\n}\n", name, port)
}

const onlyTCP, onlyUDP = `publish = ["tcp"]`, `publish = ["udp"]`

func clusterForContainers(t *testing.T) *modeltest.Cluster {
	c := modeltest.NewCluster(t, 1)
	c.Image = strings.Repeat("ab", 32)
	c.Announce(state.AttrRuntime, "runc", "n1")
	c.Redirect("n1")
	return c
}

func TestWhichPortsShareANumber(t *testing.T) {
	closed := func(protocol string) string {
		return fmt.Sprintf("expose = \"cluster\"\npublish = [\"127.0.0.1/%s\"]", protocol)
	}
	for _, row := range []struct {
		a, b   string
		shares bool
	}{
		{onlyTCP, onlyUDP, true},
		{closed("udp"), closed("tcp"), true},
		{onlyUDP, onlyUDP, false},
		{`publish = ["tcp", "udp"]`, onlyUDP, false},
		{"", onlyUDP, false},
		{closed("tcp"), onlyUDP, false},
	} {
		_, diags := clusterForContainers(t).Compose(publisher("a", row.a) + publisher("b", row.b))
		if diags.HasErrors() == row.shares || !row.shares && !strings.Contains(diags[0].Summary, "port 53 on n1 is taken by a.dns") {
			t.Errorf("%+v: %v", row, diags)
		}
	}
}

func TestSecondServiceJoinsAPortOfAnEarlierRelease(t *testing.T) {
	c := clusterForContainers(t)
	first := publisher("z", onlyTCP)
	c.Run(first)
	key := c.Instance("z").Key
	for id, r := range c.S.Reservations.All() {
		r.Protocol = "" // releases before cb9a0d2 recorded none
		c.S.Reservations = c.S.Reservations.Set(id, r)
	}
	if p := c.Plan(first); !p.Empty() {
		t.Fatalf("after the upgrade, the same model has the plan %+v", p)
	}
	both := first + publisher("a", onlyUDP)
	c.Run(both)
	if p := c.Plan(both); !p.Empty() || c.Instance("z").Key != key || c.Instance("a").Phase != state.Active {
		t.Fatalf("z has the key %s instead of %s, a is %s, and the next plan is %+v", c.Instance("z").Key, key, c.Instance("a").Phase, p)
	}
	leads := map[state.Protocol]string{}
	for _, a := range reconcile.Addresses(c.S, "id-n1", nil, nil, nil, modeltest.Epoch) {
		leads[a.Protocol] = strings.Join(a.Instances, " ")
	}
	if len(leads) != 2 || leads[state.TCP] != key || leads[state.UDP] != c.Instance("a").Key {
		t.Errorf("the address leads to %v", leads)
	}
	c.Run(first)
	if holders := c.S.NumberHolders("ports", 53, "id-n1"); len(holders) != 1 || holders[0].Service != "z" {
		t.Errorf("after a has gone, the number belongs to %+v", holders)
	}
}

func TestTwoSystemsShareANumber(t *testing.T) {
	c := clusterForContainers(t)
	c.Run(publisher("a", onlyTCP))
	text, packages := publisher("b", onlyUDP), map[string]string{"b": c.Image}
	m, diags := plan.Compose{State: c.S, System: "other", Model: modeltest.Parse(t, text), Packages: packages}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "other", m).Commands(diff.Draft{ID: "other", Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: packages, At: modeltest.Epoch})...)
	if _, diags := c.Compose(publisher("a", `publish = ["tcp", "udp"]`)); !diags.HasErrors() {
		t.Error("a takes UDP from the other system")
	}
}
