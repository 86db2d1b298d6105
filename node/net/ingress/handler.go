package ingress

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	x := s.newExchange(w, r)
	defer func() { x.finish(recover()) }()
	if refused := x.dispatch(); refused != nil {
		x.cancel(refused)
	}
}

// dispatch answers a request, or returns the error response to send.
func (x *httpExchange) dispatch() *requestError {
	r := x.request
	switch answer := x.server.acmeChallengeResponse(x.entry.Path); {
	case !x.admitted:
		return errOverloaded
	case r.Method == http.MethodConnect:
		return errConnect
	case !strings.HasPrefix(x.entry.Path, "/") || !isValidForHTTP1(r):
		return errBadTarget
	case x.entry.Path == routing.HealthPath:
		x.answerHealthCheck()
	case answer != "":
		x.reply(http.StatusOK, plainTextContentType, answer)
	case x.site == nil:
		return errUnknownHost
	case x.isMisdirected():
		return errMisdirected
	case x.site.TLS != state.TLSOff && !x.client.https && !x.mayServeWithoutTLS():
		if redirect := x.findRuleRedirect(true); redirect.location != "" {
			return x.sendRuleRedirect(redirect)
		}
		x.redirect(http.StatusPermanentRedirect, "https://"+x.httpsAuthority()+x.entry.Path)
	default:
		return x.serveSite()
	}
	return nil
}

// isValidForHTTP1 rejects a method, host or path that HTTP/2 or HTTP/3 can carry, but that would corrupt an HTTP/1 request line.
func isValidForHTTP1(r *http.Request) bool {
	return httpguts.ValidHeaderFieldName(r.Method) && httpguts.ValidHostHeader(r.Host) && !strings.Contains(r.RequestURI, " ") && r.URL.Opaque == ""
}

// isMisdirected reports whether the TLS handshake named a different site than the request. After status 421, a browser retries on a new connection.
func (x *httpExchange) isMisdirected() bool {
	if x.request.TLS == nil {
		return x.entry.TLS && !x.client.headersTrusted // net/http leaves Request.TLS nil if an HTTP/2 request has the scheme http
	}
	name := canonicalHost(x.request.TLS.ServerName)
	if name == "" || name == x.entry.Host || x.client.headersTrusted {
		return false
	}
	sites := x.server.sites.Load()
	named, _ := sites.find(name)
	if named == nil && x.server.approved.Load().has(sites.approving, name) {
		named = sites.approving
	}
	return named == nil || named.Hosts[0] != x.site.Hosts[0]
}

// httpsAuthority returns the host and port for a redirect to HTTPS. A client that used port 80 gets 443, even if a router remaps these ports.
func (x *httpExchange) httpsAuthority() string {
	port := "443"
	if own := x.server.tlsPort.Load(); own != 0 && x.port != "" && x.port != "80" && !x.client.viaTrustedProxy {
		port = strconv.Itoa(int(own))
	}
	return strings.TrimSuffix(net.JoinHostPort(x.entry.Host, port), ":443")
}

func (x *httpExchange) serveSite() *requestError {
	var ok bool
	if x.match, ok = x.site.matchPathRules(x.entry.Path); !ok {
		return errDotSegment
	}
	redirect := x.findRuleRedirect(false)
	if refused := x.checkAccessRules(redirect); refused != nil {
		return refused
	}
	switch {
	case x.site.Maintenance && !prefixesContain(x.site.MaintenanceAllow, x.client.address):
		return errMaintenance
	case x.match.rule == nil:
		return errUnknownPath
	}
	if timeout := x.match.rule.IdleTimeout; timeout > 0 {
		x.watchdog.setTimeout(timeout)
	}
	if !redirect.BeforeLogin {
		if admitted, refused := x.authenticate(); !admitted {
			return refused
		}
	}
	if redirect.location != "" {
		return x.sendRuleRedirect(redirect)
	}
	return x.serveRule(x.match.rule)
}

func (x *httpExchange) serveRule(rule *pathRule) *requestError {
	switch {
	case rule.Redirect != "":
		if x.redirectInternally(x.match.redirectLocation()) {
			return x.serveSite()
		}
		x.redirect(cmp.Or(rule.RedirectStatus, http.StatusPermanentRedirect), x.match.redirectLocation())
		return nil
	case rule.OnlyRedirects:
		return errUnknownPath
	case rule.Files != nil:
		return x.serveFile(rule)
	case len(rule.Backends) == 0 && rule.Upstream == "":
		return errUnavailable
	case !x.tryAcquireWaitingQuota():
		return errOverloaded
	}
	if refused := x.upload.bufferIfConfigured(rule); refused != nil {
		return refused
	}
	x.respondWithCompression(x.forward)
	return nil
}

// checkAccessRules enforces allow lists, basic authentication and body limits. Addresses come first, so a blocked client cannot guess passwords.
func (x *httpExchange) checkAccessRules(redirect ruleRedirect) *requestError {
	for _, guard := range x.match.guards {
		if len(guard.Allow) > 0 && !redirect.BeforeAllow && !prefixesContain(guard.Allow, x.client.address) {
			return errNotAllowed
		}
	}
	for _, guard := range x.match.guards {
		if len(guard.Users) > 0 && !redirect.BeforeLogin {
			user, password, _ := x.request.BasicAuth()
			if !guard.Users.Admit(user, password) {
				return errUnauthorized
			}
			x.entry.User = user
		}
		if guard.Forbidden {
			return errForbiddenUpstream
		}
		if guard.MaxBody > 0 {
			x.body.limit = min(x.body.limit, guard.MaxBody)
		}
	}
	if x.request.ContentLength > x.body.limit {
		return errTooLarge
	}
	return nil
}

// mayServeWithoutTLS reports whether to serve a plain HTTP request instead of redirecting it, because its host has just switched to HTTPS and HTTPS
// does not work on this node yet.
func (x *httpExchange) mayServeWithoutTLS() bool {
	if len(x.site.Plain) == 0 {
		return false
	}
	index := x.server.sites.Load()
	_, host := index.find(x.entry.Host)
	c := x.server.findCertificate(index, x.entry.Host)
	if isUnexpired(c) && !routing.LacksHTTPS(*x.server.unbound.Load()) {
		return false
	}
	match, _ := x.site.matchPathRules(x.entry.Path)
	access := x.site.Plain[host]
	return access == state.PlainAll || access == state.PlainPublic && !match.requiresLogin()
}

func (m pathMatch) requiresLogin() bool {
	return slices.ContainsFunc(m.guards, func(r *pathRule) bool { return len(r.Users) > 0 || r.Auth != nil })
}

// redirectInternally serves a redirect's target directly, if that is an HTTPS host of the same system that has no certificate yet. A browser would
// cache the redirect to a TLS error. The service still sees the Host header that the client sent.
func (x *httpExchange) redirectInternally(location string) bool {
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
	if match, _ := target.matchPathRules(path); match.requiresLogin() && !x.client.https {
		return false
	}
	x.redirectedInternally = true
	x.site = target
	x.entry.Host, x.entry.Path = host, path
	return true
}
