package compose

import (
	"fmt"
	"strings"
	"testing"
)

func TestIngressOptions(t *testing.T) {
	t.Parallel()
	const yaml = web + `    expose: [80]
    volumes: ['./public:/public:ro']
    x-isonomia:
      ingress:
        - {host: a.test, affinity: cookie, compress: true, buffer_requests: 1MiB, request_headers: {X-A: b}, hairpin: false,
           forward_auth: 'http://Log_In:9091/verify?x=1', forward_auth_headers: [Remote-User], buffer_uploads: true, max_requests: 4}
        - {host: a.test, path: /, exact: true, redirect: /app}
        - {host: a.test, path: /static, files: ./public, fallback: index.html, forward_auth: off}
        - {host: a.test, path: /nas, upstream: 'https://nas.test', upstream_ca: ca.pem}
  Log_In: {image: login}
`
	has(t, load(t, yaml, files{"public/index.html": "", "ca.pem": "-----BEGIN CERTIFICATE-----"}).Translate(nil),
		`port "p9091" { to = 9091 expose = "cluster"`, `"log-in:p9091/verify?x=1"`, `affinity = "cookie"`, `hairpin = false`, `path "/" { redirect = "/app" exact = true }`,
		`buffer_uploads = true`, `max_requests = 4`,
		`{ files = "site-public" fallback = "index.html" forward_auth = "off" }`, `{ upstream = "https://nas.test" upstream_ca = "-----BEGIN`)
	for option, want := range map[string]string{
		"files: .": "whole project", "files: media": "not a directory", "port: 80, forward_auth: web/verify": "which port", "port: 80, forward_auth: '${UNSET:-}'": "must name a server",
	} {
		m := load(t, web+"    x-isonomia: {ingress: {host: a.test, "+option+"}}", nil).Translate(nil)
		if !m.Diagnostics.HasErrors() || !strings.Contains(fmt.Sprint(m.Diagnostics), want) {
			t.Errorf("%s: got %v, want %q", option, m.Diagnostics, want)
		}
	}
}

func TestSiteIsNotPackedLikeAMount(t *testing.T) {
	t.Parallel()
	const site = web + "    x-isonomia: {ingress: {host: a.test, files: ./public}}\n"
	for yaml, mounts := range map[string]int{site: 0, site + "    volumes: ['./public:/public:ro']": 1} {
		m := load(t, yaml, files{"public/index.html": ""}).Translate(nil)
		has(t, m)
		served := m.Config.Ingresses[0].Backends()[0].Service
		if len(m.Mounts()) != mounts || m.mounted[served] != nil || m.Site(served) == nil {
			t.Errorf("%s is served, and the mounts are %v", served, m.Mounts())
		}
		sameWithoutCheckout(t, m)
	}
}
