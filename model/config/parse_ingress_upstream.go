package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// serverURL is the URL of a server outside the system.
type serverURL struct {
	address string // HOST:PORT
	https   bool
	uri     string
}

func parseServerURL(text string) (server serverURL, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.User != nil || u.Fragment != "" || strings.ContainsFunc(text, isSpaceOrUnprintable) {
		return server, false
	}
	usual := map[string]int{"http": state.HTTPPort, "https": state.HTTPSPort}[u.Scheme]
	port, err := strconv.ParseUint(cmp.Or(u.Port(), strconv.Itoa(usual)), 10, 16)
	if err != nil || usual == 0 || port == 0 {
		return server, false
	}
	server = serverURL{https: usual == state.HTTPSPort, uri: u.RequestURI()}
	if a, err := netip.ParseAddr(u.Hostname()); err == nil {
		server.address = netip.AddrPortFrom(a.Unmap(), uint16(port)).String()
		return server, a.Zone() == "" && !a.Unmap().IsUnspecified()
	}
	host, err := CanonicalHost(u.Hostname())
	server.address = fmt.Sprintf("%s:%d", host, port)
	return server, err == nil && !strings.HasPrefix(host, "*")
}

func (r *reader) readUpstreamURL(a *attribute, out *state.IngressPath) {
	text, ok := r.stringOf(a, "http://192.168.1.7:8123")
	if !ok {
		return
	}
	server, ok := parseServerURL(text)
	if !ok || server.uri != "/" { // the message omits the URL, which may contain a password
		r.rep.fail(a.expr.Range(), `Write "http://192.168.1.7:8123" or "https://nas.lan", without a path or a login.`, "upstream is not the URL of a server")
	}
	if out.Upstream, out.Protocol = server.address, state.UpstreamHTTP; server.https {
		out.Protocol = state.UpstreamHTTPS
	}
}

func (r *reader) readUpstreamProtocol(c content, out *state.IngressPath) {
	hadTLS := out.Protocol == state.UpstreamHTTPS
	protocols := []string{string(state.UpstreamHTTP), string(state.UpstreamHTTPS), string(state.UpstreamH2C), protocolGRPC}
	if out.Protocol = state.UpstreamProtocol(r.oneOf(c.has("protocol"), protocols, string(out.Protocol), "protocol cannot be %q")); out.Protocol == protocolGRPC {
		out.Protocol = state.UpstreamH2C
	}
	hasTLS, given := out.Protocol == state.UpstreamHTTPS, cmp.Or(c.has("upstream_ca"), c.has("upstream_name"), c.has("upstream_verify"))
	switch {
	case out.Upstream != "" && hasTLS != hadTLS:
		r.rep.fail(c.has("protocol").nameAt, "Remove protocol.", "the protocol attribute contradicts the URL in upstream")
	case given != nil && !(hasTLS && hasRequestDestination(c)): // require upstream TLS attributes beside the backend, or a nested path with its own backend would silently lose them
		r.rep.fail(given.nameAt, `Put this attribute beside an upstream with https://, or beside a service with protocol = "https".`, "%s needs a server with HTTPS", given.name)
	case !hasTLS:
		out.UpstreamTLS = nil
	case out.UpstreamTLS == nil:
		out.UpstreamTLS = r.readUpstreamTLS(c, out.Upstream != "")
	}
}

// readUpstreamTLS reads the backend's TLS settings. A service's certificate is verified only on request, as that traffic stays in the cluster.
func (r *reader) readUpstreamTLS(c content, outside bool) *state.UpstreamTLS {
	ca, hasCA := r.stringOf(c.has("upstream_ca"), "-----BEGIN CERTIFICATE-----...")
	if hasCA && (!strings.Contains(ca, "-----BEGIN CERTIFICATE-----") || strings.Contains(ca, "PRIVATE KEY")) {
		r.rep.fail(c.has("upstream_ca").nameAt, r.rep.inLanguage("Write the certificates here.", `Write upstream_ca = file("ca.pem").`), "upstream_ca must be certificates in PEM format, without a private key")
	}
	name, _ := r.stringOf(c.has("upstream_name"), "nas.example.org")
	return &state.UpstreamTLS{CA: ca, Name: name, Unverified: !r.boolOf(c.has("upstream_verify"), outside || hasCA)}
}

func (p *parser) readForwardAuth(c content, auth *state.ForwardAuth) *state.ForwardAuth {
	if text, ok := p.read.stringOf(c.has("forward_auth"), "auth/verify"); text == optionOffKeyword {
		auth = nil
	} else if ok {
		own := p.parseAuthServer(located{text, c.has("forward_auth").expr.Range()})
		if auth != nil {
			own.Headers = auth.Headers
		}
		auth = &own
	}
	a := c.has("forward_auth_headers")
	if a == nil {
		return auth
	}
	if auth == nil {
		p.rep.fail(a.nameAt, "Put forward_auth_headers beside the forward_auth that names a server.", "forward_auth_headers needs forward_auth")
		return nil
	}
	own := *auth
	own.Headers = nil
	for _, name := range p.read.stringsOf(a, nil) {
		own.Headers = append(own.Headers, p.read.readHeaderName(name))
	}
	return &own
}

// parseAuthServer parses the value of forward_auth: SERVICE[:PORT]/PATH, or a URL.
func (p *parser) parseAuthServer(written located) state.ForwardAuth {
	if server, ok := parseServerURL(written.text); ok {
		if host, _, _ := strings.Cut(server.address, ":"); p.services[host] != nil {
			p.rep.fail(written.at, fmt.Sprintf("Write %q.", host+server.uri), "a URL in forward_auth refers to a server outside the system, but %s is a service of the system", host)
		}
		return state.ForwardAuth{Upstream: server.address, HTTPS: server.https, URI: server.uri}
	}
	authority, rest, hasPath := strings.Cut(written.text, "/")
	server, ok := parseServerURL("http://service/" + rest)
	if !ok || !hasPath || strings.HasPrefix(rest, "/") {
		p.rep.fail(written.at, `Write "SERVICE/PATH", "SERVICE:PORT/PATH", a URL without a login, or "off".`, "forward_auth must name a server and a path")
		return state.ForwardAuth{}
	}
	name, port, hasPort := strings.Cut(authority, ":")
	if d := p.services[name]; d == nil || !hasPort {
		port = p.chooseBackendPort(located{name, written.at}, nil)
	} else if ports := tcpPorts(d); !slices.Contains(ports, port) {
		p.rep.fail(written.at, suggest.WayOut(port, ports, "Write the name of one of the service's ports."), "service %q has no TCP port %.100q", name, port)
	}
	return state.ForwardAuth{Service: name, Port: port, URI: server.uri}
}
