package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/hashicorp/hcl/v2"
	"golang.org/x/net/http/httpguts"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxBackendWeight       = 1_000_000
	maxRequestsUpperBound  = 100_000
	permanentRedirect      = 308
	protocolGRPC           = "grpc" // an alias for h2c (HTTP/2 without TLS)
	missingDestinationHint = `Add service = "NAME", weights, files, upstream or redirect.`
)

// readIngressPaths reads the path blocks, and the ingress's own attributes as the path "/". Each path inherits from the nearest enclosing path, so
// that a block for /admin/upload keeps the password of /admin.
func (p *parser) readIngressPaths(b block, c content) (paths []state.IngressPath) {
	if len(c.blocks) > maxIngressPaths {
		p.rep.fail(b.at, "Use fewer path blocks, and let a service route the requests to the individual paths.", "%s has more than %d paths", c.what, maxIngressPaths)
		return nil
	}
	root, seen := p.readIngressPath(c, state.IngressPath{Prefix: "/", Protocol: state.UpstreamHTTP}), map[string]hcl.Range{}
	if hasRequestDestination(c) {
		paths, seen[`path "/"`] = append(paths, root), b.at
	} else if len(c.blocks) == 0 {
		p.rep.fail(b.at, missingDestinationHint, "%s leads nowhere", c.what)
	}
	for _, inner := range p.read.readPathBlocks(c.blocks) {
		inherited, own := root, inner.content
		for _, outer := range paths {
			if !outer.Exact && ingressPathMatches(outer, inner.prefix) {
				inherited = outer
			}
		}
		inherited.Prefix, inherited.Exact, inherited.TextPrefix = inner.prefix, inner.exact, inner.isText
		switch {
		case hasRequestDestination(own):
		case len(inherited.Backends) == 0 && inherited.Upstream == "":
			p.rep.fail(inner.at, missingDestinationHint, "%s leads nowhere", own.what)
		case inherited.StripPrefix:
			p.rep.fail(inner.at, missingDestinationHint, "%s cannot inherit its service from an outer path that has strip_prefix", own.what)
		}
		if !firstOf(p.rep, seen, inner.block, own.what) {
			continue
		}
		read := p.readIngressPath(own, inherited)
		if read.TextPrefix && (read.Files != nil || read.Redirect != "") {
			p.rep.fail(inner.at, "Remove text_prefix.", "%s has text_prefix, which works only with a service or an upstream", own.what)
		}
		paths = append(paths, read)
	}
	slices.SortFunc(paths, func(a, b state.IngressPath) int {
		return cmp.Or(len(b.Prefix)-len(a.Prefix), strings.Compare(a.Prefix, b.Prefix), compareExactPathsLast(b.Exact, a.Exact))
	})
	return paths
}

// pathBlock is a path block of an ingress, before it inherits settings from enclosing paths.
type pathBlock struct {
	block
	content content
	prefix  string
	exact   bool
	isText  bool
}

// readPathBlocks returns the path blocks, sorted so that each comes after the paths that enclose it.
func (r *reader) readPathBlocks(blocks []block) (all []pathBlock) {
	for _, b := range blocks {
		one := pathBlock{block: b, prefix: r.readPathPrefix(b.name)}
		one.content = r.content(b.body, shape("path", fmt.Sprintf("path %q", one.prefix)))
		if one.exact = r.boolOf(one.content.has("exact"), false); one.exact {
			one.prefix, one.content.what = b.name.text, fmt.Sprintf("exact path %q", b.name.text)
		}
		if r.boolOf(one.content.has("text_prefix"), false) && one.prefix != "/" {
			if one.exact {
				r.rep.fail(b.at, "Remove one of the two.", "%s cannot have both exact and text_prefix", one.content.what)
			}
			one.isText = true
			one.prefix, one.content.what = b.name.text, fmt.Sprintf("path %q", b.name.text)
		}
		all = append(all, one)
	}
	slices.SortStableFunc(all, func(a, b pathBlock) int {
		return cmp.Or(len(a.prefix)-len(b.prefix), compareExactPathsLast(a.exact, b.exact))
	})
	return all
}

func compareExactPathsLast(a, b bool) int {
	rank := map[bool]int{true: 1}
	return rank[a] - rank[b]
}

func hasRequestDestination(c content) bool {
	return cmp.Or(c.has("service"), c.has("weights"), c.has("redirect"), c.has("only_redirects"), c.has("files"), c.has("upstream")) != nil
}

func (r *reader) readPathPrefix(label located) string {
	prefix := cmp.Or(strings.TrimSuffix(label.text, "/"), label.text)
	if !path.IsAbs(prefix) || path.Clean(prefix) != prefix || strings.ContainsAny(prefix, `*?#%\;`) || strings.ContainsFunc(prefix, isSpaceOrUnprintable) {
		r.rep.fail(label.at, `Write a path such as "/api", without patterns or escapes: it matches /api and all paths below it.`, "%.100q cannot be a path", label.text)
	}
	return prefix
}

func isSpaceOrUnprintable(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }

// readIngressPath returns out, the inherited settings, overridden by the attributes in c.
func (p *parser) readIngressPath(c content, out state.IngressPath) state.IngressPath {
	r := p.read
	p.readPathDestination(c, &out)
	r.readUpstreamProtocol(c, &out)
	out.RedirectRules = r.readRedirectRules(c.has("redirect_rules"), out.RedirectRules)
	out.Auth = p.readForwardAuth(c, out.Auth)
	out.Affinity = r.readSessionAffinity(c.has("affinity"), out.Affinity)
	out.Compress = r.boolOf(c.has("compress"), out.Compress)
	out.BufferRequests = r.readRequestBufferSize(c.has("buffer_requests"), out.BufferRequests)
	out.BufferUploads = r.boolOf(c.has("buffer_uploads"), out.BufferUploads)
	out.MaxRequests = r.intOf(c.has("max_requests"), 0, maxRequestsUpperBound, out.MaxRequests)
	out.RequestHeaders = r.readRequestHeaders(c.has("request_headers"), out.RequestHeaders)
	out.StripPrefix = r.boolOf(c.has("strip_prefix"), false)
	out.IdleTimeout = r.durationOf(c.has("idle_timeout"), time.Second, 24*time.Hour, out.IdleTimeout)
	out.MaxBody = r.readBodySize(c.has("max_body"), "unlimited", out.MaxBody)
	out.Headers = r.readHTTPHeaders(c.has("headers"), out.Headers)
	if a := c.has("allow"); a != nil {
		out.Allow = r.readIPNetworks(a)
		r.rejectEmptyList(a, out.Allow, `List at least one address or network, or write ["all"].`)
	}
	if a := c.has("basic_auth"); a != nil {
		out.BasicAuth = r.readBasicAuth(a)
	}
	return out
}

func (p *parser) readPathDestination(c content, out *state.IngressPath) {
	r := p.read
	if hasRequestDestination(c) {
		if out.Upstream != "" { // the inherited protocol came from the upstream URL that is being replaced
			out.Protocol = state.UpstreamHTTP
		}
		out.Backends, out.Redirect, out.RedirectStatus, out.OnlyRedirects = nil, "", 0, false
		out.Files, out.Upstream, out.UpstreamTLS = nil, "", nil
	}
	if a := c.has("fallback"); a != nil && c.has("files") == nil {
		p.rep.fail(a.nameAt, "Add files here, or remove fallback.", "fallback needs files beside it")
	}
	switch {
	case c.has("only_redirects") != nil:
		r.refuseBeside(c, "only_redirects", "service", "weights", "port", "redirect", "files", "upstream")
		if out.OnlyRedirects = r.boolOf(c.has("only_redirects"), true); !out.OnlyRedirects {
			p.rep.fail(c.has("only_redirects").nameAt, "Replace it with a service.", "only_redirects cannot be false")
		}
	case c.has("redirect") != nil:
		r.refuseBeside(c, "redirect", "service", "weights", "port", "strip_prefix", "files", "upstream")
		out.Redirect, out.RedirectStatus = r.readRedirectTarget(c.has("redirect")), r.readRedirectStatus(c.has("redirect_status"))
	case c.has("redirect_status") != nil:
		p.rep.fail(c.has("redirect_status").nameAt, "Add redirect, or remove redirect_status.", "redirect_status needs redirect")
	case c.has("files") != nil:
		r.refuseBeside(c, "files", "service", "weights", "port", "strip_prefix", "upstream")
		p.readStaticFiles(c, out)
	case c.has("upstream") != nil:
		r.refuseBeside(c, "upstream", "service", "weights", "port")
		r.readUpstreamURL(c.has("upstream"), out)
	case c.has("weights") != nil:
		r.refuseBeside(c, "weights", "service")
		out.Backends = p.readBackendWeights(c.has("weights"), c.has("port"))
	case c.has("service") != nil:
		if name, ok := r.stringOf(c.has("service"), "web"); ok {
			out.Backends = []state.IngressBackend{{Service: name, Port: p.chooseBackendPort(located{name, c.has("service").expr.Range()}, c.has("port")), Weight: 1}}
		}
	case c.has("port") != nil:
		p.rep.fail(c.has("port").nameAt, `Add service = "NAME".`, "the attribute port needs the attribute service or weights in the same block")
	}
}

func (p *parser) readBackendWeights(a, port *attribute) (backends []state.IngressBackend) {
	before := p.rep.count()
	for _, x := range p.read.pairsOf(a) {
		weight, err := strconv.Atoi(x.value.text)
		if err != nil || weight < 0 || weight > maxBackendWeight {
			p.rep.fail(x.value.at, fmt.Sprintf("Use a whole number from 0 to %d.", maxBackendWeight), "a weight cannot be %q", x.value.text)
		}
		if name := p.chooseBackendPort(x.key, port); weight > 0 {
			backends = append(backends, state.IngressBackend{Service: x.key.text, Port: name, Weight: weight})
		}
	}
	if len(backends) == 0 && p.rep.count() == before {
		p.rep.fail(a.expr.Range(), "Write weights = { web = 90, next = 10 }.", "no service has a weight above 0")
	}
	slices.SortFunc(backends, func(a, b state.IngressBackend) int { return strings.Compare(a.Service, b.Service) })
	return backends
}

// chooseBackendPort returns the port that receives a service's requests: the given port, the service's only port, or "http".
func (p *parser) chooseBackendPort(service located, given *attribute) string {
	d := p.services[service.text]
	if d == nil {
		p.rep.fail(service.at, suggest.WayOut(service.text, p.serviceNames(), "Add the service to the model."), "there is no service %q", service.text)
		return ""
	}
	ports := tcpPorts(d)
	switch {
	case len(ports) == 0:
		p.rep.fail(service.at, `Add port "http" {} to the service.`, "service %q has no TCP port", d.Name)
	case given != nil:
		return p.read.oneOf(given, ports, "", "service "+strconv.Quote(d.Name)+" has no TCP port %q")
	case len(ports) == 1:
		return ports[0]
	case !slices.Contains(ports, "http"):
		p.rep.fail(service.at, fmt.Sprintf("Choose one: port = %q.", ports[0]), "service %q has several ports: %s", d.Name, strings.Join(ports, ", "))
	}
	return "http"
}

func tcpPorts(d *serviceDecl) (names []string) {
	for _, port := range d.Ports {
		if port.Protocol != ProtocolUDP && port.Protocol != ProtocolUnix {
			names = append(names, port.Name)
		}
	}
	return names
}

func (r *reader) readRedirectTarget(a *attribute) string {
	text, ok := r.stringOf(a, "https://example.org")
	if !ok {
		return ""
	}
	if u, err := url.Parse(text); err == nil && !strings.ContainsAny(text, `?#\`) && !strings.ContainsFunc(text, isSpaceOrUnprintable) {
		if path.IsAbs(text) && !strings.HasPrefix(text, "//") {
			return u.String()
		}
		if host, err := CanonicalHost(u.Hostname()); err == nil && host[0] != '*' && u.User == nil && (u.Scheme == "http" || u.Scheme == "https") {
			u.Host = strings.Replace(u.Host, u.Hostname(), host, 1)
			return u.String()
		}
	}
	r.rep.fail(a.expr.Range(), `Write "https://example.org" or "/new", without a query. The redirect keeps the query of the request.`, "cannot redirect to %.100q", text)
	return ""
}

func (r *reader) readRedirectStatus(a *attribute) int {
	status := r.intOf(a, 301, permanentRedirect, permanentRedirect)
	if status >= 304 && status <= 306 {
		r.rep.fail(a.expr.Range(), "Use 301, 302, 303, 307 or 308.", "%d is not the status of a redirect", status)
	}
	return status
}

// readBodySize reads a size in bytes. The keyword passed as none yields 0, and an absent attribute yields the default passed as otherwise.
func (r *reader) readBodySize(a *attribute, none string, otherwise int64) int64 {
	text, ok := r.stringOf(a, "10MiB")
	if !ok {
		return otherwise
	}
	if text == none {
		return 0
	}
	n, err := quantity.Parse(text)
	if err != nil || n < quantity.Milli || strings.HasSuffix(text, "m") { // reject the suffix "m": nginx users mean megabytes, but it parses as thousandths
		r.rep.fail(a.expr.Range(), fmt.Sprintf(`Write "512KiB", "10MiB" or %q.`, none), "%s = %q is no size", a.name, text)
	}
	return n / quantity.Milli
}

func (r *reader) readHTTPHeaders(a *attribute, inherited map[string]string) map[string]string {
	if a == nil {
		return inherited
	}
	out := map[string]string{}
	maps.Copy(out, inherited)
	for _, x := range r.readMapWithSecrets(a) {
		name := r.readHeaderName(x.key)
		if out[name] = strings.TrimSpace(x.value.text); !httpguts.ValidHeaderFieldValue(out[name]) {
			r.rep.fail(x.value.at, "Write the header's value on one line.", "header %s has a control character", name)
		}
	}
	return out
}

func (r *reader) readHeaderName(written located) string {
	name := canonicalHeader(written.text)
	switch {
	case !httpguts.ValidHeaderFieldName(name):
		r.rep.fail(written.at, "Write the header's name with letters, digits and hyphens, without the colon.", "%q cannot be the name of a header", written.text)
	case slices.Contains([]string{"Connection", "Content-Length", "Keep-Alive", "Trailer", "Transfer-Encoding", "Upgrade"}, name):
		r.rep.fail(written.at, "Remove the header.", "only the ingress itself can set header %s", name)
	}
	return name
}

// canonicalHeader capitalizes a header name as net/http does. This package cannot import net/http, because it must be free of I/O.
func canonicalHeader(name string) string {
	words := strings.Split(strings.ToLower(name), "-")
	for i, word := range words {
		if word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "-")
}

func (r *reader) readBasicAuth(a *attribute) map[string]string {
	users := map[string]string{}
	for _, x := range r.readMapWithSecrets(a) {
		user := x.key.text
		if user == "" || strings.Contains(user, ":") || strings.ContainsFunc(user, isSpaceOrUnprintable) || len(state.SecretsIn(user)) > 0 {
			r.rep.fail(x.key.at, "Write the user name literally, without colons or spaces.", "%q cannot be the name of a user", user)
		}
		users[user] = r.requireSecretReference("a password", x.value)
	}
	return users
}

// redirectsToItself reports whether a path would get the requests that it has redirected. Browsers remember such a loop.
func redirectsToItself(in state.Ingress, from state.IngressPath) bool {
	to, err := url.Parse(from.Redirect)
	if err != nil || from.Redirect == "" || to.Host != "" && (!slices.Contains(in.Hosts, to.Host) || to.Scheme == "https" && in.TLS.Mode == state.TLSOff) {
		return false
	}
	i := slices.IndexFunc(in.Paths, func(p state.IngressPath) bool { return ingressPathMatches(p, cmp.Or(to.Path, "/")) })
	return i >= 0 && in.Paths[i].Label() == from.Label()
}

func ingressPathMatches(p state.IngressPath, below string) bool {
	if p.Exact {
		return below == p.Prefix
	}
	if p.TextPrefix {
		return strings.HasPrefix(below, p.Prefix)
	}
	return p.Prefix == "/" || strings.HasPrefix(below+"/", p.Prefix+"/")
}
