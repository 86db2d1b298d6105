package config

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func parseIngress(name, text string) (*Model, Diagnostics) {
	return Parse(state.Source{Files: map[string][]byte{name: []byte(text), "services.hcl": []byte(published)}}, testKnown())
}

const fullIngress = `
variable "host" { default = "Bücher.Example." }
variable "staging" { default = true }
ingress "shop" {
  hosts      = [var.host, "*.${var.host}"]
  weights    = { api = 0, next = 10 }
  basic_auth = var.staging ? { ann = secret.ann } : {}
  headers    = { x-frame-options = "DENY" }
  max_body   = "1KiB"
  path "/admin/upload" { max_body = "unlimited" }
  path "/admin/" {
    service      = "api"
    protocol     = "grpc"
    allow        = ["10.1.2.3/8", "::1"]
    idle_timeout = "1h"
  }
  path "/old" {
    redirect   = "https://Bücher.example:8443/neu"
    basic_auth = {}
  }
}`

func TestIngressPathsInherit(t *testing.T) {
	t.Parallel()
	m, diags := parseIngress("i.hcl", fullIngress)
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	root := state.IngressPath{Prefix: "/", Backends: []state.IngressBackend{{Service: "next", Port: "http", Weight: 10}}, Protocol: state.UpstreamHTTP,
		BasicAuth: map[string]string{"ann": "ann"}, Headers: map[string]string{"X-Frame-Options": "DENY"}, MaxBody: 1024}
	admin, old := root, root
	admin.Prefix, admin.Backends, admin.Protocol = "/admin", []state.IngressBackend{{Service: "api", Port: "admin", Weight: 1}}, state.UpstreamH2C
	admin.Allow, admin.IdleTimeout = []string{"10.0.0.0/8", "::1/128"}, time.Hour
	upload := admin
	upload.Prefix, upload.MaxBody = "/admin/upload", 0
	old.Prefix, old.Backends, old.BasicAuth, old.Redirect, old.RedirectStatus = "/old", nil, nil, "https://xn--bcher-kva.example:8443/neu", 308
	want := state.Ingress{Hosts: []string{"xn--bcher-kva.example", "*.xn--bcher-kva.example"}, TLS: state.IngressTLS{Mode: state.TLSAuto}, Paths: []state.IngressPath{upload, admin, old, root}}
	if diff := cmp.Diff(want, m.Ingresses[0].Ingress, cmpopts.EquateEmpty()); diff != "" {
		t.Error(diff)
	}
}

const proxyingIngress = `
ingress "a.org" {
  upstream             = "https://NAS.test"
  upstream_verify      = false
  forward_auth         = "api/verify?x=1"
  forward_auth_headers = ["remote-user"]
  path "/app" {
    exact        = true
    redirect     = "/app/"
    forward_auth = "off"
  }
  path "/app" { files = "assets/dist/" }
  path "/app/js" { compress = true }
  path "/b" { upstream = "https://[2001:db8::1]:8443" }
}`

func TestIngressOptionsInherit(t *testing.T) {
	t.Parallel()
	m, diags := parseIngress("i.hcl", proxyingIngress)
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	auth := &state.ForwardAuth{Service: "api", Port: "admin", URI: "/verify?x=1", Headers: []string{"Remote-User"}}
	assets, files := []state.IngressBackend{{Service: "assets", Weight: 1}}, &state.IngressFiles{Root: "dist", At: "/app"}
	want := []state.IngressPath{
		{Prefix: "/app/js", Protocol: state.UpstreamHTTP, Auth: auth, Backends: assets, Files: files, Compress: true},
		{Prefix: "/app", Protocol: state.UpstreamHTTP, Exact: true, Redirect: "/app/", RedirectStatus: 308},
		{Prefix: "/app", Protocol: state.UpstreamHTTP, Auth: auth, Backends: assets, Files: files},
		{Prefix: "/b", Protocol: state.UpstreamHTTPS, Auth: auth, Upstream: "[2001:db8::1]:8443", UpstreamTLS: &state.UpstreamTLS{}},
		{Prefix: "/", Protocol: state.UpstreamHTTPS, Auth: auth, Upstream: "nas.test:443", UpstreamTLS: &state.UpstreamTLS{Unverified: true}},
	}
	if diff := cmp.Diff(want, m.Ingresses[0].Paths); diff != "" {
		t.Error(diff)
	}
}

func TestIngressInJSON(t *testing.T) {
	t.Parallel()
	m, diags := parseIngress("i.hcl.json", `{"ingress": {"a.org": {"certificate": "${secret.c}", "key": "${secret.k}", "path": {"/x": {"service": "api"}}}}}`)
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	if in := m.Ingresses[0]; in.TLS.Mode != state.TLSOwn || strings.Join(in.Secrets(), " ") != "c k" || len(in.Paths) != 1 {
		t.Errorf("%+v", in)
	}
}

func TestIngressErrors(t *testing.T) {
	t.Parallel()
	host := func(label string) string { return `ingress "` + label + `" { service = "api" }` + "\n" }
	body := func(text string) string { return "ingress \"a.org\" {\n" + text + "\n}" }
	with := func(text string) string { return body("service = \"api\"\n" + text) }
	dns := func(text string) string { return with("dns {\n" + text + "\n}") }
	const cloudflare, update = "provider = \"cloudflare\"\ntoken = secret.t\n", "provider = \"rfc2136\"\nkey_name = \"k\"\nkey = secret.k\n"
	for text, want := range map[string]string{
		host("https://a.org"): "a scheme", host("a.org:443"): "a port", host("a.*.org"): "first label", host("a..org"): "labels",
		host("a b.org"): "labels", host("-a.org"): "labels", host("*."): "first label", host("shop"): "has no host", host("10.0.0.1"): "needs a DNS name",
		host("a.org") + host("A.ORG."):                "in two ingresses",
		body(""):                                      "leads nowhere",
		body(`service = "apo"`):                       "no service",
		body(`weights = { api = 0 }`):                 "above 0",
		body(`weights = { api = 0.5 }`):               "weight cannot",
		body(`redirect = "example.org"`):              "cannot redirect",
		body(`redirect = "//example.org"`):            "cannot redirect",
		body(`redirect = "https://a.org/x"`):          "endless loop",
		with(`path "/a" { redirect = "/a/b" }`):       "endless loop",
		with(`redirect = "https://b.org"`):            "has no effect",
		with(`port = "http"`):                         "no TCP port",
		with(`allow = []`):                            "is empty",
		with(`allow = ["10.0.0.0/33"]`):               "nor a network",
		with(`basic_auth = { ann = "hunter2" }`):      "must be a secret",
		with(`basic_auth = { ann = "x${secret.a}" }`): "must be a secret",
		with(`basic_auth = { "a:b" = secret.a }`):     "name of a user",
		with(`request_headers = { Host = secret.a }`): "header Host cannot be",
		with(`belongs_to = ["gone"]`):                 "there is no service",
		with(`headers = { X = "a\nb" }`):              "control character",
		with(`headers = { content-length = 1 }`):      "only the ingress",
		with(`max_body = "2000m"`):                    "no size",
		with(`tls = "own"`):                           "needs both",
		with(`key = secret.k`):                        "needs both",
		with(`proxy_protocol = true`):                 "needs trusted_proxies",
		with(`maintenance_page = "down.html"`):        "not the name",
		with(`path "/api/*" {}`):                      "cannot be a path",
		with(`path "api" {}`):                         "cannot be a path",
		with(`path "/" {}`):                           "twice",

		with(`approve_hosts = "check"`):                                  "must be a path",
		with(`approve_hosts = "http://a.org/check"`):                     "must be a path",
		with(`approve_hosts = "/check?domain=x"`):                        "itself adds",
		with("approve_hosts = \"/check\"\ntls = \"off\""):                "is impossible",
		body("approve_hosts = \"/check\"\nredirect = \"https://b.org\""): "leads to no service",

		body(`files = "api"`):                                          "no package",
		body(`files = "assets/../x"`):                                  "leads out",
		with(`fallback = "index.html"`):                                "needs files",
		body(`upstream = "nas:80"`):                                    "not the URL",
		body(`upstream = "http://me:hush@nas"`):                        "not the URL",
		body(`upstream = "http://nas/x"`):                              "not the URL",
		with(`upstream_verify = false`):                                "needs a server with HTTPS",
		with(`forward_auth = ""`):                                      "must name a server",
		with(`forward_auth = "api:80/"`):                               "no TCP port",
		with(`forward_auth = "http://api/x"`):                          "is a service",
		with(`forward_auth_headers = ["A"]`):                           "needs forward_auth",
		with("forward_auth = \"off\"\nforward_auth_headers = [\"A\"]"): "needs forward_auth",
		with(`buffer_requests = "1GiB"`):                               "too large",
		with(`affinity = "ip"`):                                        "cannot be",
		with(`request_headers = { host = "a/b" }`):                     "Host cannot",

		body("upstream = \"https://nas\"\nprotocol = \"h2c\""):  "contradicts",
		with("protocol = \"https\"\nupstream_ca = \"ca.pem\""):  "in PEM format",
		with("path \"/\" {\nexact = true\nredirect = \"/\"\n}"): "endless loop",

		with("path \"/a\" {\ntext_prefix = true\nredirect = \"/b\"\n}"): "only with a service or an upstream",
		with("path \"/a\" {\ntext_prefix = true\nexact = true\n}"):      "both exact and text_prefix",

		with(`floating_addresses = ["192.168.1.50/24"]`): "cannot be a floating address",
		with(`floating_addresses = ["127.0.0.1"]`):       "cannot be a floating address",
		with(`dns {}`):                                  "names no provider",
		dns(`provider = "cloudfare"`):                   "no DNS provider",
		dns(`provider = "cloudflare"`):                  "lacks token",
		dns("provider = \"cloudflare\"\ntoken = \"t\""): "must be a secret",
		dns(cloudflare + `ttl = "5s"`):                  "ttl cannot be",
		dns(cloudflare + `server = "ns"`):               "takes no attribute server",
		dns(cloudflare + "}\ndns {"):                    "two dns blocks",
		dns(update + `server = "https://ns.a.org"`):     "cannot be a name server",
		dns(update + `server = "ns.a.org:0"`):           "cannot be a name server",
		"ingress \"10.0.0.1\" {\nservice = \"api\"\ntls = \"off\"\ndns {\n" + cloudflare + "}\n}": "not a name in a DNS zone",
	} {
		_, diags := parseIngress("i.hcl", text)
		if len(diags) != 1 || !strings.Contains(diags[0].Summary, want) || diags[0].Hint == "" || diags[0].Subject.File != "i.hcl" {
			t.Errorf("%s\ngot %v, want %q with a place and a hint", text, diags, want)
		}
	}
}

const steeredIngress = `
ingress "a.org" {
  service            = "api"
  floating_addresses = ["2001:DB8::50", "192.168.1.50"]
  dns {
    provider = "rfc2136"
    server   = "%s"
    key_name = "Isonomia."
    key      = secret.tsig
  }
}`

func TestIngressDNS(t *testing.T) {
	t.Parallel()
	for server, want := range map[string]string{"NS1.a.org.": "ns1.a.org:53", "192.0.2.53:5353": "192.0.2.53:5353", "2001:db8::53": "[2001:db8::53]:53", "[2001:db8::53]:54": "[2001:db8::53]:54"} {
		m, diags := parseIngress("i.hcl", strings.Replace(steeredIngress, "%s", server, 1))
		if len(diags) > 0 {
			t.Fatal(diags)
		}
		in := m.Ingresses[0]
		if p, byDNS := in.Challenger(); !byDNS || p.Server != want || p.KeyName != "isonomia" || !in.KeepsRecords() || in.HasPasswords() ||
			strings.Join(append(in.Secrets(), in.Floating...), " ") != "tsig 192.168.1.50 2001:db8::50" {
			t.Errorf("%s: %+v, %+v", server, in, in.DNS)
		}
	}
}

func FuzzIngress(f *testing.F) {
	f.Add(fullIngress)
	f.Add(proxyingIngress)
	f.Add(strings.Replace(steeredIngress, "%s", "[::1]:53", 1))
	f.Fuzz(func(t *testing.T, text string) {
		m, _ := parseSource(state.Source{Files: map[string][]byte{"i.hcl": []byte(published + text)}}, testKnown())
		if m == nil {
			return
		}
		for _, in := range m.Ingresses {
			if again, err := CanonicalHost(in.Name()); err != nil || again != in.Name() || len(in.Paths) == 0 {
				t.Errorf("%+v: %q, %v", in, again, err)
			}
		}
	})
}
