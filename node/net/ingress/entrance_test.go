package ingress

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var httpsTaken = []state.Obstacle{{Kind: state.ObstacleHTTPSPort, Detail: "443: nginx has it"}}

func TestPlainUntilHTTPSWorks(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	staff := to("/staff", "web")
	staff.Users = routing.Users{"ann": nil}
	statuses := func(access state.PlainAccess) [3]int {
		f.publish(func(s *routing.Site) {
			s.TLS, s.Plain, s.Paths = state.TLSAuto, map[string]state.PlainAccess{"shop.test": access}, append([]routing.Path{staff}, s.Paths...)
		})
		return [3]int{f.ask("GET /").status, f.ask("GET /staff").status, f.ask("GET /STAFF").status}
	}
	equal(t, "with a certificate", statuses(state.PlainAll), [3]int{308, 308, 308})
	f.SetUnbound(httpsTaken)
	equal(t, "without the port", statuses(state.PlainAll), [3]int{200, 401, 401})
	f.SetUnbound(nil)
	equal(t, "error", f.SetCertificates(nil), nil)
	equal(t, "without a certificate", statuses(state.PlainAll), [3]int{200, 401, 401})
	equal(t, "with new passwords", statuses(state.PlainPublic), [3]int{200, 308, 308})
	equal(t, "always HTTPS", statuses(""), [3]int{308, 308, 308})
}

func TestHealthPathNeedsPortAndCertificate(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	health := func(host string) string { return f.ask("GET http://" + host + routing.HealthPath).body }
	f.publish(func(s *routing.Site) { s.TLS = state.TLSAuto }, routing.Site{Hosts: []string{"plain.test"}, TLS: state.TLSOff})
	equal(t, "error", f.SetCertificates(nil), nil)
	equal(t, "the CA must get through", health("shop.test"), "ok\n")
	f.SetLacking([]string{"shop.test"})
	equal(t, "others have the certificate", health("shop.test"), "this node has no certificate\n")
	f.SetLacking(nil)
	f.SetUnbound(httpsTaken)
	equal(t, "without the port", health("shop.test"), "this node cannot listen on port 443\n")
	equal(t, "the other site", health("plain.test")+health("any.test"), "ok\nok\n")
}
