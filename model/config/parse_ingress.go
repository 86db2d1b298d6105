package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Size limits of ingresses. Bytes are counted after paths have inherited their settings.
const (
	maxIngressBytes         = 128 << 10 // limited so that one ingress fits into a Raft log entry
	maxAllIngressBytes      = 1 << 20
	maxIngressPaths         = 100
	maxMaintenancePageBytes = 64 << 10
)

// Ingress is a parsed ingress block. Nothing in it depends on the nodes on which services are placed.
type Ingress struct {
	state.Ingress
	Range     hcl.Range
	BelongsTo []string // services whose placement rules apply to the ingress, besides those of its backends
}

// readIngresses reads all ingress blocks. The services must have been read first.
func (p *parser) readIngresses(blocks []block) {
	hosts, total := map[string]hcl.Range{}, 0
	for _, b := range blocks {
		if b.kind != "ingress" || p.rep.full() {
			continue
		}
		in := p.readIngress(b, hosts)
		size := ingressSize(in.Ingress)
		if total += size; size > maxIngressBytes || total > maxAllIngressBytes {
			p.rep.fail(b.at, "Use shorter lists, or wildcards in place of many hosts.", "the settings of one ingress may have at most %d KB, and all ingresses of a model at most %d KB together", maxIngressBytes>>10, maxAllIngressBytes>>10)
			return
		}
		if len(in.Hosts) > 0 {
			p.model.Ingresses = append(p.model.Ingresses, in)
		}
	}
	slices.SortFunc(p.model.Ingresses, func(a, b Ingress) int { return strings.Compare(a.Name(), b.Name()) })
}

func ingressSize(in state.Ingress) int {
	page := len(in.Maintenance.Page) // the maintenance page is counted separately, because JSON escaping would inflate its HTML
	in.Maintenance.Page = ""
	encoded, _ := json.Marshal(in) // json.Marshal cannot fail for plain structs
	return page + len(encoded)
}

func (p *parser) readIngress(b block, hosts map[string]hcl.Range) Ingress {
	r := p.read
	c := r.content(b.body, shape("ingress", fmt.Sprintf("ingress %q", b.name.text)))
	names := r.readIngressHosts(b, c.has("hosts"), hosts)
	dns := r.extractIngressDNS(&c, names)
	in := state.Ingress{Hosts: names, Paths: p.readIngressPaths(b, c), TLS: r.readIngressTLS(c), Maintenance: r.readMaintenancePage(c),
		DNS: dns, Hairpin: r.readHairpinMode(c.has("hairpin")), Floating: r.readFloatingIPs(c.has("floating_addresses")),
		TrustedProxies: r.readIPNetworks(c.has("trusted_proxies")), ProxyProtocol: r.boolOf(c.has("proxy_protocol"), false)}
	for _, name := range r.stringsOf(c.has("nodes"), nil) {
		if checkName(p.rep, "node", name) {
			in.Nodes = append(in.Nodes, name.text)
		}
	}
	r.rejectEmptyList(c.has("nodes"), in.Nodes, "List at least one node, or remove nodes to serve the ingress on all nodes.")
	slices.Sort(in.Nodes)
	in.ApproveHosts = p.readApprovalPath(c.has("approve_hosts"), in)
	if in.ProxyProtocol && len(in.TrustedProxies) == 0 {
		p.rep.fail(c.has("proxy_protocol").nameAt, `Add the load balancer's addresses: trusted_proxies = ["10.0.0.0/24"].`, "proxy_protocol needs trusted_proxies")
	}
	if i := slices.IndexFunc(in.Hosts, isIPAddress); i >= 0 && in.TLS.Mode != state.TLSOff {
		p.rep.fail(b.at, `Use a DNS name as the host, or write tls = "off".`, "%s is an IP address, and HTTPS needs a DNS name", in.Hosts[i])
	}
	for _, from := range in.Paths {
		if redirectsToItself(in, from) {
			p.rep.fail(b.at, "Redirect to another host, or to a path that has a service.", "path %s of %s would redirect to itself in an endless loop", from.Prefix, c.what)
		}
	}
	return Ingress{Ingress: in, Range: b.at, BelongsTo: p.readIngressOwners(c.has("belongs_to"))}
}

func (p *parser) readIngressOwners(a *attribute) (names []string) {
	for _, name := range p.read.stringsOf(a, nil) {
		if p.services[name.text] == nil {
			p.rep.fail(name.at, suggest.WayOut(name.text, p.serviceNames(), "Remove the name from the list."), "there is no service %q", name.text)
		}
		names = append(names, name.text)
	}
	return names
}

// readApprovalPath reads approve_hosts. The empty string turns it off, so that a variable can.
func (p *parser) readApprovalPath(a *attribute, in state.Ingress) string {
	const maxBytes = 1024
	text, _ := p.read.stringOf(a, "/domains/check")
	if text == "" {
		return ""
	}
	server, ok := parseServerURL("http://service" + text)
	asked, _, _ := strings.Cut(text, "?")
	i := slices.IndexFunc(in.Paths, func(path state.IngressPath) bool { return ingressPathMatches(path, asked) })
	switch at := a.expr.Range(); {
	case !ok || !strings.HasPrefix(text, "/") || len(text) > maxBytes || strings.Contains(asked, "//") || strings.Contains(asked+"/", "/../"):
		p.rep.fail(at, `Write a path of the service, such as "/domains/check".`, "approve_hosts must be a path, and %.100q is none", text)
	case strings.Contains(text, "?domain=") || strings.Contains(text, "&domain="):
		p.rep.fail(at, "Remove the parameter domain.", "the ingress itself adds domain=HOST to the path in approve_hosts")
	case p.rep.list.HasErrors(): // the hosts and paths may be incomplete
	case i < 0 || len(in.Paths[i].Backends) == 0 || in.Paths[i].Files != nil:
		p.rep.fail(at, "Choose a path that this ingress passes to a service.", "the path %s in approve_hosts leads to no service", asked)
	case in.TLS.Mode != state.TLSAuto && in.TLS.Mode != state.TLSLocal:
		p.rep.fail(at, `Set tls to "auto" or "local".`, "approve_hosts gets a certificate for each host, which is impossible if tls is %q", in.TLS.Mode)
	case state.ExactHost(in.Hosts) == "":
		p.rep.fail(at, "Add a host that is no wildcard.", "approve_hosts needs an exact host of the ingress, under which the service is asked")
	case slices.ContainsFunc(p.model.Ingresses, func(other Ingress) bool { return other.ApproveHosts != "" }):
		p.rep.fail(at, "Remove one of the two.", "only one ingress can have approve_hosts")
	}
	return server.uri
}

// rejectEmptyList reports an empty list, which could mean either "all" or "none". It is silent after other errors, which may empty the list.
func (r *reader) rejectEmptyList(a *attribute, list []string, hint string) {
	if a != nil && len(list) == 0 && !r.rep.list.HasErrors() {
		r.rep.fail(a.expr.Range(), hint, "%s is empty", a.name)
	}
}

// readIngressHosts reads the host names from the block's label and its hosts attribute. A label cannot contain a variable, so a label without a dot
// is only the block's name.
func (r *reader) readIngressHosts(b block, a *attribute, seen map[string]hcl.Range) (hosts []string) {
	written := r.stringsOf(a, nil)
	if strings.ContainsAny(b.name.text, ".:/*") || strings.EqualFold(b.name.text, "localhost") {
		written = slices.Insert(written, 0, b.name)
	} else if a == nil {
		r.rep.fail(b.name.at, `Write ingress "shop.example.org", or add hosts = [var.host].`, "ingress %q has no host", b.name.text)
	}
	for _, x := range written {
		host, err := CanonicalHost(x.text)
		switch first, twice := seen[host]; {
		case err != nil:
			r.rep.fail(x.at, `Write only the host name: "shop.example.org" or "*.example.org".`, "%.100q cannot be a host: %v", x.text, err)
		case !twice:
			hosts, seen[host] = append(hosts, host), x.at
		case !slices.Contains(hosts, host):
			r.rep.add(Diagnostic{Summary: fmt.Sprintf("host %s is in two ingresses", host), Hint: `Use one ingress, with a block such as path "/api" { ... }.`,
				Subject: toRange(x.at), Related: []Range{Noted(first, "the first")}})
		}
	}
	r.rejectEmptyList(a, hosts, "Name a host.")
	return hosts
}

func (r *reader) readMaintenancePage(c content) state.Maintenance {
	m := state.Maintenance{On: r.boolOf(c.has("maintenance"), false), Allow: r.readIPNetworks(c.has("maintenance_allow"))}
	a := c.has("maintenance_page")
	switch m.Page, _ = r.stringOf(a, "<h1>Back soon</h1>"); {
	case len(m.Page) > maxMaintenancePageBytes:
		r.rep.fail(a.expr.Range(), "Make the maintenance page smaller, for example by loading its images from another host.", "maintenance_page has more than %d KB", maxMaintenancePageBytes>>10)
	case strings.HasSuffix(m.Page, ".html") && !strings.ContainsAny(m.Page, " <"):
		r.rep.fail(a.expr.Range(), r.rep.inLanguage("Write the HTML here.", fmt.Sprintf("Write maintenance_page = file(%q).", m.Page)), "maintenance_page must be the HTML of the page itself, not the name of a file")
	}
	return m
}

// readIngressTLS reads the TLS settings. It ignores the attributes of other TLS modes, so that a variable can choose the mode.
func (r *reader) readIngressTLS(c content) state.IngressTLS {
	own := state.IngressTLS{Mode: state.TLSOwn, Certificate: r.readSecretName(c.has("certificate")), Key: r.readSecretName(c.has("key"))}
	auto := state.IngressTLS{Mode: state.TLSAuto, DNSEnv: map[string]string{}}
	if auto.DNSHook, _ = r.stringOf(c.has("dns_hook"), "cloudflare"); auto.DNSHook != "" {
		checkName(r.rep, "DNS hook", located{auto.DNSHook, c.has("dns_hook").expr.Range()})
	}
	if a := c.has("dns_env"); a != nil && c.has("dns_hook") == nil {
		r.rep.fail(a.nameAt, `Add dns_hook = "NAME".`, "dns_env needs dns_hook")
	}
	for _, x := range r.readMapWithSecrets(c.has("dns_env")) {
		auto.DNSEnv[x.key.text] = x.value.text
	}
	mode, given := state.TLSAuto, c.has("tls")
	for _, name := range []string{"certificate", "key"} {
		if a := c.has(name); a != nil {
			mode, given = state.TLSOwn, a
		}
	}
	modes := []string{string(state.TLSAuto), string(state.TLSLocal), string(state.TLSOwn), string(state.TLSOff)}
	switch mode = state.TLSMode(r.oneOf(c.has("tls"), modes, string(mode), "tls cannot be %q")); mode {
	case state.TLSAuto:
		return auto
	case state.TLSOwn:
		if c.has("certificate") == nil || c.has("key") == nil {
			r.rep.fail(given.nameAt, r.rep.inLanguage("Name a secret in each of them.", "Write certificate = secret.NAME and key = secret.NAME."), "to use your own certificate, the ingress needs both certificate and key")
		}
		return own
	default:
		return state.IngressTLS{Mode: mode}
	}
}

func (r *reader) evalContextWithSecrets(a *attribute) (*hcl.EvalContext, bool) {
	if a == nil {
		return nil, false
	}
	before, references := r.rep.count(), syntax.Variables(a.expr)
	for _, t := range references {
		if path := stepsOf(t); path[0].name == "secret" {
			names{}.checkSecret(path, r.rep)
		} else {
			r.rep.fail(path[0].at, "Write secret.NAME, var.NAME or a string in quotes.", "%s is not known here", path[0].name)
		}
	}
	if checkBlind(a.expr, r.rep); r.rep.count() > before {
		return nil, false
	}
	return r.constant(a.expr, map[string]cty.Value{"secret": Secrets{}.value(references)})
}

func (r *reader) readMapWithSecrets(a *attribute) []pair {
	ctx, ok := r.evalContextWithSecrets(a)
	if !ok {
		return nil
	}
	return r.pairsIn(a, ctx.Variables)
}

func (r *reader) readSecretName(a *attribute) string {
	ctx, ok := r.evalContextWithSecrets(a)
	if !ok {
		return ""
	}
	v, ok := ValueOf(a.expr, ctx, r.rep)
	if !ok {
		return ""
	}
	text, ok := item{value: v, at: a.expr.Range()}.text(r.rep)
	if !ok {
		return ""
	}
	return r.requireSecretReference(a.name, located{text, a.expr.Range()})
}

func (r *reader) requireSecretReference(what string, value located) string {
	if found := state.SecretsIn(value.text); len(found) == 1 && state.ValidSecret(found[0]) && value.text == state.SecretPlaceholder(found[0]) {
		return found[0]
	}
	r.rep.fail(value.at, r.rep.inLanguage("Write a mapping of names to passwords.", "Run isonomia secret set NAME, and write secret.NAME here."), "%s must be a secret, because every node can read the model", what)
	return ""
}
