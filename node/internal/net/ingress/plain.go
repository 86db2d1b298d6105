package ingress

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// mayServeWithoutTLS reports whether to serve a plain HTTP request instead of redirecting it, because its host has just switched to HTTPS and HTTPS
// does not work on this node yet.
func (x *exchange) mayServeWithoutTLS() bool {
	if len(x.site.Plain) == 0 {
		return false
	}
	index := x.server.sites.Load()
	_, host := index.find(x.entry.Host)
	c := x.server.findCertificate(index, x.entry.Host)
	if c != nil && time.Now().Before(c.Leaf.NotAfter) && !routing.LacksHTTPS(*x.server.unbound.Load()) {
		return false
	}
	match, _ := x.site.match(x.entry.Path)
	access := x.site.Plain[host]
	return access == state.PlainAll || access == state.PlainPublic && !match.requiresLogin()
}

func (m pathMatch) requiresLogin() bool {
	return slices.ContainsFunc(m.guards, func(r *pathRule) bool { return len(r.Users) > 0 || r.Auth != nil })
}
