package routing_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// copyBesideShop returns the table of a node on which production is as open to its copy as a model can make it.
func copyBesideShop(t *testing.T, outgoing bool) routing.Table {
	t.Helper()
	container := func(name, more string) string {
		return `service "` + name + "\" {\ntype = \"image\"\nimage = \"app:1\"\nisolation = \"container\"\nport \"http\" { to = 80 }\n" + more + "\n}\n"
	}
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Image = strings.Repeat("a", 64)
	c.Announce(state.AttrRuntime, "runc", "n1")
	c.Redirect("n1")
	c.Run(container("web", `shared_networks = ["proxy", "pr-1_default"]`) + modeltest.Service("plain", `port "http" {}`) + `ingress "shop.test" { service = "web" }`)
	c.Must(state.SetPreview{System: "pr-1", Preview: state.Preview{CopyOf: "default", Outgoing: outgoing}},
		state.RecordArrival{Host: "shop.test", Arrival: state.Arrival{Nodes: map[string]string{"192.0.2.1": thisNode}}})
	c.DeploySystem("pr-1", container("web", `shared_networks = ["proxy", "default_default"]`)+container("db", "internal = true"))
	c.Settle()
	return routing.Build(c.S, routing.Local{Node: thisNode}, routing.Table{})
}

func TestACopyReachesOnlyItself(t *testing.T) {
	t.Parallel()
	const web, db = "web.pr-1.internal", "db.pr-1.internal"
	for outgoing, want := range map[bool][]string{false: nil, true: {web}} {
		table := copyBesideShop(t, outgoing)
		if !slices.Equal(table.Internal, []string{db, web}) || !slices.Equal(table.Copies.Outgoing, want) {
			t.Errorf("outgoing %t: %v are internal, and %v reach the internet", outgoing, table.Internal, table.Copies.Outgoing)
		}
		for _, r := range table.Redirects {
			route := table.Routes[slices.IndexFunc(table.Routes, func(route routing.Route) bool { return route.ID == r.Route })]
			if slices.Contains(r.Apart, web) != (route.System != "pr-1") {
				t.Errorf("outgoing %t: %v are apart from %+v", outgoing, r.Apart, route.Target)
			}
		}
		for _, n := range table.Names {
			if n.Container != nil && slices.ContainsFunc(n.Container.Networks, func(network string) bool { return (network == "pr-1_default") != (n.System == "pr-1") }) {
				t.Errorf("outgoing %t: %s is in %v", outgoing, n.Full, n.Container.Networks)
			}
		}
	}
}

func TestProductionIsNoPartOfTheInternet(t *testing.T) {
	t.Parallel()
	copies := copyBesideShop(t, true).Copies
	for address, want := range map[string]bool{"192.0.2.2": true, "2001:db8::1": true, "192.0.2.1": false, "::ffff:192.0.2.1": false, "10.7.0.1": false, "100.64.0.1": false, "fd00::1": false} {
		if copies.IsOutside(netip.MustParseAddr(address)) != want {
			t.Errorf("%s is outside: %t", address, !want)
		}
	}
	if !copies.Hides("pr-1", "shop.test") || copies.Hides("default", "shop.test") || copies.Hides("pr-1", "mail.shop.test") {
		t.Errorf("the wrong names are hidden: %+v", copies)
	}
}
