package routing

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestKeepPlain(t *testing.T) {
	t.Parallel()
	hosts := []string{"shop.test"}
	for name, c := range map[string]struct {
		previous Site
		secure   bool
		want     state.PlainAccess
	}{
		"it was plain":        {Site{Hosts: hosts, TLS: state.TLSOff}, false, state.PlainPublic},
		"its key is underway": {Site{Hosts: hosts, Plain: map[string]state.PlainAccess{hosts[0]: state.PlainAll}}, false, state.PlainPublic},
		"HTTPS works":         {Site{Hosts: hosts, TLS: state.TLSOff}, true, ""},
		"always HTTPS":        {Site{Hosts: hosts, TLS: state.TLSLocal}, false, ""},
		"another system's":    {Site{System: "other", Hosts: hosts, TLS: state.TLSOff}, false, ""},
	} {
		sites := []Site{{Hosts: hosts, TLS: state.TLSAuto}}
		KeepPlain(sites, []Site{c.previous}, func(string) bool { return c.secure })
		if got := sites[0].Plain[hosts[0]]; got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
