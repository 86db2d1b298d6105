package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/image"
)

// labelled returns a service with labels, in which R. S. and M. stand for the prefixes of routers, services and middlewares, and ' for `.
func labelled(name string, labels ...string) string {
	long := strings.NewReplacer("R.", "traefik.http.routers.", "S.", "traefik.http.services.", "M.", "traefik.http.middlewares.", "'", "`")
	text := fmt.Sprintf("  %s:\n    image: web\n    expose: [90, 81]\n    labels:\n", name)
	for _, label := range labels {
		text += fmt.Sprintf("    - %q\n", long.Replace(label))
	}
	return text
}

// published describes the ingresses as the parser has read them, that is after paths have inherited.
func published(t *testing.T, m *Model) string {
	t.Helper()
	has(t, m)
	var all []string
	for _, in := range m.Config.Ingresses {
		for _, p := range slices.Backward(in.Paths) {
			text := fmt.Sprintf("%s %s%s>%s:%s", in.TLS.Mode, in.Name(), p.Prefix, p.Backends[0].Service, p.Backends[0].Port)
			for _, option := range []struct {
				isSet bool
				text  any
			}{
				{p.Exact, "exact"}, {p.StripPrefix, "strip"}, {p.Compress, "compress"}, {p.Protocol != "http", p.Protocol}, {p.Auth != nil, "login"}, {p.MaxBody > 0, p.MaxBody},
				{len(p.Allow) > 0 && p.Allow[0] != "0.0.0.0/0", p.Allow}, {len(p.Headers) > 0, p.Headers}, {len(p.RequestHeaders) > 0, p.RequestHeaders},
			} {
				if option.isSet {
					text += fmt.Sprint(" ", option.text)
				}
			}
			all = append(all, text)
		}
	}
	return strings.Join(all, "; ")
}

func warns(m *Model, text string) bool {
	for _, d := range m.Diagnostics {
		if strings.Contains(d.Summary+" "+d.Hint, text) {
			return true
		}
	}
	return false
}

const (
	rootRule  = "R.a.rule=Host('a.org')"
	adminRule = "R.b.rule=Host('a.org') && PathPrefix('/admin')"
	onlyLAN   = "M.lan.ipallowlist.sourcerange=10.0.0.0/8, 192.0.2.1"
	toHTTPS   = "M.up.redirectscheme.scheme=https"
	rootRoute = "off a.org/>web:p81"
)

func TestTraefiksLabelsBecomeTheIngress(t *testing.T) {
	t.Parallel()
	one := func(labels ...string) string { return labelled("web", labels...) }
	for name, c := range map[string]struct{ services, want, warning string }{
		"the lowest port":    {one(rootRule), rootRoute, "publish web at http://a.org for everybody"},
		"a port and https":   {one("traefik.enable=True", "R.a.Rule=Host('A.org')", "S.x.loadBalancer.server.port=7", "S.x.loadbalancer.server.scheme=https"), "off a.org/>web:p7 https", ""},
		"disabled":           {one(rootRule, "traefik.enable=false"), "", "no effect"},
		"version 2":          {one("R.a.rule=Host('a.org','b.org')", "R.a.tls.certresolver=le", "R.a.tls.domains[0].main=a.org"), "auto a.org/>web:p81; auto b.org/>web:p81", ""},
		"precedence":         {one("R.a.rule=Host('a.org') || Host('b.org') && (Path('/x') || PathPrefix('/y/'))"), rootRoute + "; off b.org/y>web:p81; off b.org/x>web:p81 exact", ""},
		"a private host":     {one("R.a.rule=Host('a.localhost')", "R.a.entrypoints=websecure"), "local a.localhost/>web:p81", "https://a.localhost"},
		"a redirect":         {one(rootRule, "R.a.entrypoints=web", "R.a.middlewares=up", toHTTPS, "R.s.rule=Host('a.org')", "R.s.tls=true"), "auto a.org/>web:p81", ""},
		"a foreign redirect": {one(rootRule, "R.a.entrypoints=web", "R.a.middlewares=up@file", "R.s.rule=Host('a.org')", "R.s.tls=true"), "auto a.org/>web:p81", ""},
		"a redirect of all":  {one("R.all.rule=HostRegexp('{any:.+}')", "R.all.entrypoints=web", "R.all.middlewares=up", toHTTPS, rootRule, "R.a.tls=true"), "auto a.org/>web:p81", ""},
		"middlewares": {one(adminRule, "R.b.middlewares=lan@docker, cut,zip,head,big", "M.cut.stripprefix.prefixes=/other,/admin", "M.zip.compress=true", "M.head.headers.frameDeny=true",
			"M.head.headers.customRequestHeaders.X-A=1", "M.big.buffering.maxRequestBodyBytes=2000") + labelled("other", onlyLAN),
			"off a.org/admin>web:p81 strip compress 2000 [10.0.0.0/8 192.0.2.1/32] map[X-Frame-Options:DENY] map[X-A:1]", "for 10.0.0.0/8, 192.0.2.1"},
		"nothing is inherited": {one(rootRule, "R.a.middlewares=lan,sso", onlyLAN, "M.sso.forwardauth.address=http://api:9/check") + labelled("api", adminRule),
			"off a.org/>web:p81 login [10.0.0.0/8 192.0.2.1/32]; off a.org/admin>api:p81", ""},
		"a protected path":  {one(rootRule, adminRule, "R.b.middlewares=lan", onlyLAN), rootRoute + "; off a.org/admin>web:p81 [10.0.0.0/8 192.0.2.1/32]", "/admin.php"},
		"a higher priority": {one(rootRule, "R.a.priority=99", "R.a.middlewares=lan", onlyLAN, adminRule), rootRoute + " [10.0.0.0/8 192.0.2.1/32]", ""},
		"another's service": {one(rootRule, "R.a.service=x") + labelled("api", "S.x.loadbalancer.server.port=7"), "off a.org/>api:p7", ""},

		"a foreign middleware":  {one(rootRule, "R.a.middlewares=auth@file"), "", "auth@file, which may be a login"},
		"a misspelled label":    {one(rootRule, "traefik.http.router.a.middlewares=auth@file"), "", "no label traefik.http.router.a"},
		"HTTPS at an address":   {one("R.a.rule=Host('192.0.2.1')", "R.a.tls=true"), "", "DNS name"},
		"a chain":               {one(rootRule, "R.a.middlewares=c", "M.c.chain.middlewares=lan", onlyLAN), "", "(chain)"},
		"hashed passwords":      {one(rootRule, "R.a.middlewares=c", "M.c.basicauth.users=me:$$apr1$$x$$y"), "", "basic_auth"},
		"an unknown option":     {one(rootRule, "R.a.middlewares=lan", onlyLAN, "M.lan.ipallowlist.ipstrategy.depth=2"), "", "(ipallowlist)"},
		"an empty list":         {one(rootRule, "R.a.middlewares=lan", "M.lan.ipallowlist.sourcerange="), "", "(ipallowlist)"},
		"two definitions":       {one(rootRule, "R.a.middlewares=lan", onlyLAN) + labelled("api", "M.lan.compress=true"), "", "middleware lan"},
		"client certificates":   {one(rootRule, "R.a.tls.options=mtls@file"), "", "client certificates"},
		"a private entry point": {one(rootRule, "R.a.entrypoints=vpn"), "", "entry point vpn"},
		"a matcher":             {one("R.a.rule=Host('a.org') && ClientIP('10.0.0.0/8')"), "", "ClientIP"},
		"a negation":            {one("R.a.rule=Host('a.org') && !PathPrefix('/admin')"), "", "negate"},
		"an empty host":         {one("R.b.rule=Host('')", rootRule), rootRoute, "not a host name"},
		"the dashboard":         {one(rootRule, "R.a.service=api@internal"), "", "api@internal"},
		"TCP":                   {one("traefik.tcp.routers.a.rule=HostSNI('*')"), "", "TCP and UDP routers"},
		"an invalid ingress":    {one(rootRule, "R.a.middlewares=h", "M.h.headers.customresponseheaders.Content-Length=1"), "", "would be invalid"},

		"a refused path":          {one(rootRule, adminRule, "R.b.middlewares=auth@file", "R.c.rule=Host('a.org') && PathPrefix('/api')"), "off a.org/api>web:p81", "requests of the router b"},
		"a refused part":          {one(rootRule, "R.b.rule=Host('a.org') && Method('POST')"), "", "requests of the router b"},
		"a refused path anywhere": {one(rootRule, "R.b.rule=PathRegexp('^/admin/.*/delete')"), "", "requests of the router b"},
		"a refused HTTP path":     {one(rootRule, "R.a.tls=true", adminRule, "R.b.entrypoints=web", "R.b.middlewares=lan", onlyLAN), "", "requests of the router b"},
		"a withheld path":         {one(rootRule, adminRule, "R.b.middlewares=lan,cut", onlyLAN, "M.cut.stripprefix.prefixes=/admin/x"), "", "requests of the router b"},
		"a refused wider route":   {one(rootRule, "R.a.middlewares=auth@file", adminRule), "off a.org/admin>web:p81", ""},
		"one that comes first":    {one(rootRule, "R.a.middlewares=auth@file", "R.a.priority=99", adminRule), "", "requests of the router a"},
		"refused other hosts":     {one(rootRule, `R.b.rule=HostRegexp('^.+\.b\.org$$')`), rootRoute, "HostRegexp"},
		"open only over HTTP":     {one(rootRule, "R.a.entrypoints=web", "R.s.rule=Host('a.org')", "R.s.tls=true", "R.s.middlewares=auth@file"), "", "auth@file"},
		"an HTTP path":            {one(rootRule, "R.a.tls=true", adminRule, "R.b.entrypoints=web"), "auto a.org/>web:p81", "only for HTTP"},
		"a tie":                   {one(rootRule) + labelled("api", "R.b.rule=Host('a.org')"), "", "same host, path and priority"},

		"port 443":            {one(rootRule) + "  proxy: {image: x, ports: ['443:8443'], profiles: [off]}", "", "proxy publishes port 443"},
		"an entry point":      {one(rootRule) + "  proxy: {image: x, command: [--entryPoints.web.http.middlewares=auth@file]}", "", "may be a login"},
		"an ingress":          {one(rootRule) + "    x-isonomia: {ingress: {host: b.org, port: 81}}", "auto b.org/>web:p81", "of its own"},
		"another's ingress":   {one(rootRule) + labelled("api", adminRule, "R.b.middlewares=auth@file") + "    x-isonomia: {ingress: {host: a.org, path: /admin, port: 81}}", "auto a.org/>web:p81; auto a.org/admin>api:p81", ""},
		"opted out":           {one(rootRule) + "x-isonomia: {traefik_labels: false}", "", ""},
		"a service opted out": {one(rootRule) + labelled("api", adminRule, "R.b.middlewares=auth@file") + "    x-isonomia: {traefik_labels: false}", "", "requests of the router b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := load(t, "services:\n"+c.services, nil).Translate(nil)
			if got := published(t, m); got != c.want || c.warning != "" && !warns(m, c.warning) {
				t.Errorf("published %q, want %q and the warning %q in\n%v", got, c.want, c.warning, m.Diagnostics)
			}
		})
	}
}

func TestTraefikTakesThePortOfTheImage(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    labels: {traefik.http.routers.a.rule: 'Host(`a.org`)'}", nil)
	for want, ports := range map[string][]string{"off a.org/>web:p3000": {"53/udp", "9000/tcp", "3000/tcp"}, "": nil} {
		if got := published(t, p.Translate(map[string]image.Config{"web": {Ports: ports}})); got != want {
			t.Errorf("with the ports %v: %q", ports, got)
		}
	}
}

func TestDeployedProjectIsPublishedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	yaml := "services:\n" + labelled("web", rootRule)
	if m := load(t, yaml, nil).Translate(nil); !deploy(t, m).HasTraefikMark() {
		t.Error("the second deployment of a new project would remove its ingress")
	}
	p := load(t, yaml, nil)
	p.IgnoresTraefik = true
	if m := p.Translate(nil); published(t, m) != "" || !warns(m, "traefik_labels: true") || deploy(t, m).HasTraefikMark() {
		t.Errorf("%v\n%s", m.Diagnostics, m.Text())
	}
	p = load(t, yaml+"x-isonomia: {traefik_labels: true}", nil)
	if p.IgnoresTraefik = true; published(t, p.Translate(nil)) != rootRoute {
		t.Error("traefik_labels: true has no effect")
	}
	if plan := newSite(t).run(yaml); len(plan.IngressChanges) != 1 {
		t.Errorf("the plan shows %+v", plan.IngressChanges)
	}
}

func FuzzTraefikRule(f *testing.F) {
	f.Add("(Host(`a`) || Host(\"b\")) && PathPrefix(`/c`)")
	f.Fuzz(func(t *testing.T, rule string) {
		matches, problem := readTraefikRule(rule)
		if problem == "" && (len(matches) == 0 || slices.ContainsFunc(matches, func(m requestMatch) bool { return m.host == "" || m.path[0] != '/' })) {
			t.Error(matches)
		}
	})
}
