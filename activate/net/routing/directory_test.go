package routing

import (
	"strings"
	"testing"
)

func TestAHostNameMeansAServiceInTheCallersNetworks(t *testing.T) {
	t.Parallel()
	service := func(system, name, networks string, aliases ...string) Name {
		return Name{System: system, Service: name, Full: name + "." + system + ".internal", Short: append(aliases, name), Networks: strings.Fields(networks)}
	}
	d := NewDirectory([]Name{service("bank", "db", "shared other", "bank.org"), service("blog", "db", "other"), service("shop", "db", "shop_back", "db.shop.org"), service("shop", "plain", "")})
	for _, c := range []struct{ host, networks, want string }{
		{"db", "shop_back shared", "shop"},
		{"db", "shared", "bank"},
		{"db", "other", "shop"}, // the other two are ambiguous, and the gateway refuses this one
		{"db", "", "shop"},
		{"plain", "shared", "shop"},
		{"db.blog.internal", "shop_back", "blog"},
		{"db.shop_back", "shop_back shared", "shop"},
		{"db.shop_back", "shared", ""},
		{"db.shared", "shared", ""},
		{"db.shop.org", "shop_back", "shop"},
		{"db.shop.org", "shared", ""},
		{"bank.org", "shared", ""},
	} {
		got := ""
		if n := d.Resolve(c.host, "shop", Endpoint{Networks: strings.Fields(c.networks)}); n != nil {
			got = n.System
		}
		if got != c.want {
			t.Errorf("in the networks %q, %s means the service of %q", c.networks, c.host, got)
		}
	}
}
