package gateway

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
)

func TestGatewayClosesWhenTheOwnerOfANeighbourEnds(t *testing.T) {
	t.Parallel()
	g, ownerRuns := &Gateway{set: NewSet(sockhook.New(), nil)}, true
	expect := func(want bool, when string) {
		t.Helper()
		if _, allowed := g.routeConnection(netip.MustParseAddrPort("192.0.2.1:80")); allowed != want {
			t.Errorf("%s, a connection is allowed: %v", when, allowed)
		}
	}
	g.AddNeighbour("app", func() bool { return ownerRuns })
	expect(true, "while the owner runs")
	g.RemoveNeighbour("app")
	ownerRuns = false
	expect(true, "when the owner ends after its neighbour")
	g.AddNeighbour("app", func() bool { return ownerRuns })
	expect(false, "when the owner ends before its neighbour")
	g.RemoveNeighbour("app")
	expect(false, "when both have ended")
}
