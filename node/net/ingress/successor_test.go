package ingress

import (
	"net/netip"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

func TestHeldRequestFollowsItsHost(t *testing.T) {
	t.Parallel()
	for want, allow := range map[int][]netip.Prefix{200: nil, 503: networks("10.0.0.0/8")} {
		f := start(t, says("ok"))
		f.lead("web")
		f.lead("next", f.web.Upstream)
		w := f.open(head("POST /", "Content-Length: 1") + "x")
		await(t, "the request is held", func() bool { return f.Stats().Held == 1 })
		f.publish(func(s *routing.Site) { s.Paths[0].Backends, s.Paths[0].Allow = to("/", "next").Backends, allow })
		f.set("web", routing.Route{})
		equal(t, "status", w.answer().status, want)
	}
}
