package rights

import "testing"

func TestAllowsUpstream(t *testing.T) {
	t.Parallel()
	attributes := map[string]string{}
	Allowed{Root: true, Upstreams: []string{"NAS.test:5001", "wiki.test", "192.0.2.0/25", "[2001:db8::1]:80"}}.Announce(attributes)
	for address, want := range map[string]bool{
		"nas.test:5001": true, "nas.test:22": false, "wiki.test:1": true, "a.wiki.test:1": false, "192.0.2.7:80": true, "192.0.2.200:80": false,
		"[2001:db8::1]:80": true, "[2001:db8::1]:81": false, "192.0.2.0/25": false, "": false,
	} {
		if Announced(attributes).AllowsUpstream(address) != want {
			t.Errorf("%q: want %v", address, want)
		}
	}
}

func FuzzUpstreamsGrantNothingElse(f *testing.F) {
	for _, text := range []string{"nas.test:1", "192.0.2.0/24", "a,/", "fe80::1%a,NET_RAW"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		given, attributes := Allowed{Upstreams: []string{text}}, map[string]string{}
		given.Announce(attributes)
		if got := Announced(attributes); given.Check() == nil && got.Upstreams[0] != text {
			t.Errorf("%+v", got)
		}
	})
}
