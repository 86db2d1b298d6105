package sockhook

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

func TestRoutesOfContainers(t *testing.T) {
	t.Parallel()
	shop := routing.Systems{"shop"}
	table := Table{Closed: []routing.ClosedPort{{Host: "192.0.2.1", Port: 80, Systems: shop, Apart: []string{"web"}}},
		Redirects: []routing.Redirect{{From: netip.MustParseAddrPort("240.0.0.1:0"), Systems: shop, Slot: 3, FrontPort: 99, Apart: []string{"web"}}}}
	h := New()
	h.written, h.containers = table.rules(h.stamps), table.containerRedirects()
	for _, c := range []struct{ system, caller, asked, want string }{
		{"shop", "api", "240.0.0.1:258", "127.3.1.2:99"}, {"shop", "web", "240.0.0.1:258", ""}, {"blog", "api", "240.0.0.1:258", ""},
		{"shop", "api", "192.0.2.1:80", "192.0.2.1:80"}, {"blog", "api", "192.0.2.1:80", ""}, {"shop", "web", "192.0.2.1:80", ""},
	} {
		if way, ok := h.Route(c.system, c.caller, netip.MustParseAddrPort(c.asked)); ok != (c.want != "") || ok && way.To.String() != c.want {
			t.Errorf("%v: %v, %v", c, way.To, ok)
		}
	}
}
