package ingress

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestNoRedirectToAHostWithoutACertificate(t *testing.T) {
	t.Parallel()
	f := start(t, describes)
	visit := func(change func(*routing.Site)) answer {
		renamed := routing.Site{System: "shop", Hosts: []string{"new.test"}, TLS: state.TLSAuto, Paths: []routing.Path{to("/", "web")}}
		change(&renamed)
		f.publish(func(s *routing.Site) { s.Paths = []routing.Path{{Prefix: "/", Redirect: "https://new.test/shop"}} }, renamed)
		return f.ask("GET /cart?item=1")
	}
	mentionsAll(t, visit(func(*routing.Site) {}).body, "GET shop.test/shop/cart?item=1")
	equal(t, "the new host's guards", visit(func(s *routing.Site) { s.Paths[0].Allow = networks("192.0.2.0/24") }).status, 403)
	for name, change := range map[string]func(*routing.Site){
		"a password without TLS": func(s *routing.Site) { s.Paths[0].Users = routing.Users{"ann": nil} },
		"another system":         func(s *routing.Site) { s.System = "other" },
		"behind a balancer":      func(s *routing.Site) { s.TrustedProxies = networks("192.0.2.0/24") },
		"a circle":               func(s *routing.Site) { s.Paths[0].Redirect = "https://new.test" },
	} {
		equal(t, name, visit(change).status, 308)
	}
	equal(t, "error", f.SetCertificates([]routing.Certificate{f.certificate("new.test")}), nil)
	equal(t, "with a certificate", visit(func(*routing.Site) {}).header.Get("Location"), "https://new.test/shop/cart?item=1")
}
