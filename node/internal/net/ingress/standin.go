package ingress

import (
	"cmp"
	"net/url"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// redirectInternally serves a redirect's target directly, if that is an HTTPS host of the same system that has no certificate yet. A browser would
// cache the redirect to a TLS error. The service still sees the Host header that the client sent.
func (x *exchange) redirectInternally(location string) bool {
	to, err := url.Parse(location)
	if err != nil || x.redirectedInternally || to.Scheme != "https" || cmp.Or(to.Port(), "443") != "443" {
		return false
	}
	index, host, path := x.server.sites.Load(), canonicalHost(to.Hostname()), cmp.Or(to.EscapedPath(), "/")
	target, _ := index.find(host)
	if target == nil || target.System != x.site.System {
		return false
	}
	needsCertificate := target.TLS != state.TLSOff && len(target.TrustedProxies) == 0 // a trusted proxy in front has its own certificate
	if !needsCertificate || x.server.findCertificate(index, host) != nil {
		return false
	}
	if match, _ := target.match(path); match.requiresLogin() && !x.client.https {
		return false
	}
	x.redirectedInternally = true
	x.site = target
	x.entry.Host, x.entry.Path = host, path
	return true
}
