package routing

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestCallerSurvivesItsSourceAddress(t *testing.T) {
	t.Parallel()
	for _, container := range []netip.Addr{{}, netip.MustParseAddr("172.29.128.1"), netip.MustParseAddr("172.29.253.254")} {
		for _, want := range []Caller{{container, false}, {container, true}} {
			if got, ok := CallerAt(want.Source()); !ok || got != want || !want.Source().IsLoopback() {
				t.Errorf("%v from %s is %v, %v", want, want.Source(), got, ok)
			}
		}
	}
	if c, ok := CallerAt(netip.MustParseAddr("127.0.0.1")); ok {
		t.Error(c)
	}
}

func TestNameResolvesToWhatItsServersSee(t *testing.T) {
	t.Parallel()
	container := func(addresses state.StoredAddresses, networks ...string) Endpoint {
		return Endpoint{Addresses: addresses.Parse(), Networks: networks}
	}
	api := container("172.29.128.1\nback 10.5.0.2/24 10.5.0.1", "back", "front")
	name := Name{Address: netip.MustParseAddr("240.0.0.1"), Container: &api}
	for _, c := range []struct {
		caller Endpoint
		want   string
	}{
		{container("172.29.128.2\nback 10.5.0.3/24 10.5.0.1", "back"), "10.5.0.2"},
		{container("172.29.128.3", "front"), "172.29.128.1"},
		{container("172.29.128.4\nother 10.5.0.3/24 10.5.0.1", "other"), "240.0.0.1"},
		{container("", "front"), "240.0.0.1"},
	} {
		got, back := name.AddressFor(c.caller), api.PathsTo(c.caller)
		if got.String() != c.want || len(back) > 0 && back[0].From != got {
			t.Errorf("%v resolves the name to %s, and is called from %v", c.caller, got, back)
		}
	}
}
