package state

import (
	"net/netip"
	"slices"
	"testing"
)

func TestPublication(t *testing.T) {
	t.Parallel()
	for p, want := range map[Publication]bool{"udp": true, "tcp": false, "0.0.0.0/udp": true, "::/udp": false, "tcp 192.0.2.1/udp": true, "192.0.2.2/udp 192.0.2.1/tcp": false} {
		if p.Has(Endpoint{netip.MustParseAddr("192.0.2.1"), true}) != want {
			t.Errorf("%q should give %v", p, want)
		}
	}
}

func FuzzParseEndpoint(f *testing.F) {
	f.Add("2001:db8::1%a b/tcp")
	f.Add("::ffff:192.0.2.1/udp")
	f.Fuzz(func(t *testing.T, text string) {
		if e, ok := ParseEndpoint(text); ok && !slices.Equal(Publication(text).Endpoints(), []Endpoint{e}) {
			t.Errorf("%q means something else in a list", text)
		}
	})
}
