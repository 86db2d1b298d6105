package address

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIPv6VisitorsAreNoNeighbours(t *testing.T) {
	t.Parallel()
	seen := func(from string) netip.Addr {
		return clientConnInfo{from: netip.MustParseAddr(from), at: state.Endpoint{Address: netip.MustParseAddr("2001:db8::1")}}.clientIPForContainer()
	}
	if a := seen("2001:db8:a::1"); !a.Is4() || a.IsPrivate() || !a.IsGlobalUnicast() || a != seen("2001:db8:a::2") || a == seen("2001:db8:b::1") {
		t.Error(a)
	}
}

func TestTheProxyIsLocalUnderAnyAddress(t *testing.T) {
	t.Parallel()
	c, _ := testkit.TCPPair(t)
	if v := (clientConnInfo{netip.MustParseAddr("192.0.2.2"), state.Endpoint{Address: netip.MustParseAddr("192.0.2.1")}, c}); !v.isLocal() {
		t.Error("a connection over the loopback device counts as a stranger's")
	}
}
