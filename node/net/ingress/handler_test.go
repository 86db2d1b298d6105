package ingress

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPaths(t *testing.T) {
	t.Parallel()
	f := start(t, describes)
	api := to("/api", "web")
	api.StripPrefix, api.Headers = true, map[string]string{"X-Frame-Options": "DENY", "Content-Type": ""}
	f.publish(func(s *routing.Site) {
		s.Paths = append([]routing.Path{{Prefix: "/docs", Redirect: "https://docs.test/v2/", RedirectStatus: 302}, {Prefix: "/old", Redirect: "/"}, api}, s.Paths...)
	})
	for target, want := range map[string]string{
		"/a%2Fb|c?x=1;y=%zz": "/a%2Fb|c?x=1;y=%zz", "//a%2Fb//c?": "//a%2Fb//c?", "/apiary": "/apiary", "/api%2Fx": "/api%2Fx",
		"/api": "/", "/api/a%2Fb?q": "/a%2Fb?q", "/%61pi/x": "/x", "http://shop.test/api/x": "/x",
	} {
		line, _, _ := strings.Cut(f.ask("GET "+target).body, "\r\n")
		equal(t, target, line, "GET shop.test"+want)
	}
	for target, want := range map[string]string{
		"/docs": "302 https://docs.test/v2/", "/docs/a%2Fb?q=1": "302 https://docs.test/v2/a%2Fb?q=1",
		"/old/x": "308 /x", "/old//other.test": "308 /other.test", `/old/\other.test`: "308 /other.test",
	} {
		a := f.ask("GET " + target)
		equal(t, target, fmt.Sprint(a.status, " ", a.header.Get("Location")), want)
	}
	a := f.ask("GET /api")
	equal(t, "headers of the model", fmt.Sprint(a.header["X-Frame-Options"], a.header["Content-Type"]), "[DENY] []")
	equal(t, "the service learns the prefix", strings.Contains(a.body, "X-Forwarded-Prefix: /api\r\n"), true)
	equal(t, "CONNECT", f.ask("CONNECT shop.test:80").status, 501)
	equal(t, "OPTIONS *", f.ask("OPTIONS *").status, 400)
	equal(t, "a space in HTTP/2", send(f.transport(h2), get(shop+"/?a b")).status, 400)
	f.publish(func(s *routing.Site) { s.Paths = []routing.Path{api} })
	equal(t, "no path matches", f.ask("GET /").status, 404)
}

func TestHosts(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	f.lead("own", newInstance(t, "a", says("own")).Upstream)
	f.publish(func(s *routing.Site) { s.Hosts, s.TLS = []string{"shop.test", "*.shop.test"}, state.TLSAuto },
		routing.Site{Hosts: []string{"own.shop.test"}, Paths: []routing.Path{to("/", "own")}})
	client := f.transport(h2)
	equal(t, "wildcard", send(client, get("https://x.shop.test")).body, "web")
	equal(t, "the exact host wins", send(client, get("https://own.shop.test")).body, "own")
	for host, want := range map[string]int{"SHOP.test.:443": 200, "x.shop.test": 200, "own.shop.test": 421, "a.b.shop.test": 404, "a:b.shop.test": 404} {
		r := get(shop)
		r.Host = host
		equal(t, host, send(client, r).status, want)
	}
	if err := send(client, get("https://other.test")).err; !strings.Contains(fmt.Sprint(err), "unrecognized name") {
		t.Errorf("a handshake for an unknown host: %v", err)
	}
	equal(t, "refused handshakes", f.Stats().Failures[accesslog.NoCertificate], 1)
	equal(t, "series", len(f.Stats().Sites), 5)
	equal(t, "Alt-Svc", send(client, get(shop+":8443")).header.Get("Alt-Svc"), fmt.Sprintf(`h3=":%d"`, normalizedAddrPort(f.udp.LocalAddr()).Port()))
	equal(t, "to HTTPS", f.ask("POST /a%2F?b", "X-Forwarded-Proto: https").header.Get("Location"), shop+"/a%2F?b")
	equal(t, "to another port", f.ask("GET http://shop.test:8080/").header.Get("Location"), fmt.Sprintf("%s:%d/", shop, f.tlsPort.Load()))
	equal(t, "health", f.ask("GET http://other.test"+routing.HealthPath).body, "ok\n")
	f.SetChallenges([]routing.Challenge{{Token: "t", Answer: "t.key"}})
	equal(t, "challenge", f.ask("GET "+routing.ChallengePath+"t").body, "t.key")
	equal(t, "another's challenge", f.ask("GET "+routing.ChallengePath+"u").status, 308)
}

func TestCertificatesChange(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	served := func(name string) string {
		c, err := tls.Dial("tcp", f.secure.Addr().String(), &tls.Config{ServerName: name, InsecureSkipVerify: true})
		if err != nil {
			return "none"
		}
		defer c.Close()
		return fmt.Sprint(c.ConnectionState().PeerCertificates[0].DNSNames)
	}
	equal(t, "error", f.SetCertificates([]routing.Certificate{f.certificate("shop.test")}), nil)
	equal(t, "renewed", served("shop.test"), "[shop.test]")
	equal(t, "a broken one is reported", f.SetCertificates([]routing.Certificate{{Hosts: []string{"shop.test"}}}) != nil, true)
	equal(t, "after a broken one", served("shop.test"), "[shop.test]")
	equal(t, "a stranger without a name", served(""), "none")
	f.publish(func(s *routing.Site) { s.TrustedProxies = networks("127.0.0.0/8") })
	equal(t, "a balancer without a name", served(""), "[shop.test]")

	equal(t, "error", f.SetCertificates([]routing.Certificate{f.certificate("*.shop.test")}), nil)
	f.publish(func(s *routing.Site) { s.Hosts = []string{"*.shop.test"} },
		routing.Site{System: "shop", Hosts: []string{"new.shop.test"}}, routing.Site{System: "blog", Hosts: []string{"blog.shop.test"}})
	equal(t, "a new host below a wildcard", served("new.shop.test"), "[*.shop.test]")
	equal(t, "that of another system", served("blog.shop.test"), "none")

	equal(t, "error", f.SetCertificates([]routing.Certificate{f.certificate("old.shop.test")}), nil)
	equal(t, "a host that a wildcard has replaced", served("old.shop.test"), "[old.shop.test]")
}

var spellingsOfAdmin = []string{
	"/admin", "/admin/", "/ADMIN/x", "//admin", "/./admin", "/%61dmin", "/%2561dmin", "/admin%2Fx", "/%2Fadmin", `/\admin`, "/admin;a/x", "/;a%2Fb/admin",
	"/admin.", "/admin%20", "/admin%00", "/admin#x", "/adm%C4%B1n", "//host/admin", "/admin/PUBLIC", "/admin/%70ublic", "/admin/public%2Fx", "//admin/public",
	"/x/../admin", "/x/%2e%2E/admin", "/x%2F..%2Fadmin", "/admin/public/..;/x", `/admin/public/..\x`,
}

func TestGuards(t *testing.T) {
	t.Parallel()
	f := start(t, describes)
	admin, sum := to("/admin", "web"), sha256.Sum256([]byte("secret"))
	publish := func() {
		f.publish(func(s *routing.Site) { s.Paths = []routing.Path{to("/admin/public", "web"), admin, to("/", "web")} })
	}
	login := func(text string) string {
		return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(text))
	}
	admin.Users = routing.Users{"ops": sum[:], "unread": nil}
	publish()
	a := f.ask("GET /admin?token=secret", login("ops:secret"), "Cookie: secret")
	if !strings.Contains(a.body, "X-Forwarded-User: ops") || strings.Contains(a.body, "Authorization") {
		t.Errorf("the service got %s", a.body)
	}
	if e := f.nextEntry(); e.User != "ops" || strings.Contains(fmt.Sprint(e), "secret") {
		t.Errorf("logged %+v", e)
	}
	for _, wrong := range []string{"ops:", "ops:Secret", "unread:", "other:secret"} {
		equal(t, wrong, f.ask("GET /admin", login(wrong)).header.Get("WWW-Authenticate"), `Basic realm="shop.test", charset="UTF-8"`)
	}
	for _, want := range []int{401, 403} {
		for _, target := range spellingsOfAdmin {
			if a := f.ask("GET "+target, "X-Forwarded-For: 192.0.2.1"); a.status != want && !strings.Contains(a.body, errDotSegment.text) {
				t.Errorf("%s: status %d, want %d", target, a.status, want)
			}
		}
		for _, target := range []string{"/", "/administer", "/admin/public", "/admin/public/A%2Fb", "/a..b/..."} {
			equal(t, target, f.ask("GET "+target).status, 200)
		}
		admin.Allow = networks("192.0.2.0/24")
		publish()
	}
	equal(t, "an upgrade to HTTP/2 is passed on", strings.Contains(f.ask("GET /", "Connection: Upgrade", "Upgrade: websocket, H2C").body, "Upgrade"), false)

	f.publish(func(s *routing.Site) { s.Maintenance, s.MaintenancePage = true, "<p>soon" })
	a = f.ask("GET /")
	equal(t, "maintenance", fmt.Sprint(a.status, a.body), "503<p>soon")
	f.publish(func(s *routing.Site) { s.Maintenance, s.MaintenanceAllow = true, networks("127.0.0.0/8") })
	equal(t, "maintenance for an operator", f.ask("GET /").status, 200)
}

// FuzzGuards reads a path as services do, with every combination of their habits.
func FuzzGuards(f *testing.F) {
	for _, seed := range spellingsOfAdmin {
		f.Add(seed[1:])
	}
	s := &site{rules: []*pathRule{newPathRule(to("/admin/public", "")), newPathRule(to("/admin", "")), newPathRule(to("/", ""))}}
	decode := func(p string) string { p, _ = url.PathUnescape(p); return p }
	habits := []func(string) string{decode, strings.NewReplacer(`\`, "/").Replace, path.Clean, strings.ToLower}
	f.Fuzz(func(t *testing.T, rest string) {
		if m, ok := s.matchPathRules("/" + rest); !ok || slices.Contains(m.guards, s.rules[1]) {
			return
		}
		for combination := range 1 << len(habits) {
			read := "/" + rest
			for i, habit := range habits {
				if combination>>i&1 == 1 {
					read = habit(read)
				}
			}
			if strings.HasPrefix(read+"/", "/admin/") && !strings.HasPrefix(read+"/", "/admin/public/") {
				t.Fatalf("%q is not guarded, but can be read as %q", "/"+rest, read)
			}
		}
	})
}

func TestForgedHeadersInOtherSpellings(t *testing.T) {
	t.Parallel()
	f := start(t, describes)
	headers := []string{"X.Harmless_Name: kept"}
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-User", "X-Real-IP", "True-Client-IP", "X-Original-URL", "X-Request-Id"} {
		for _, punctuation := range "_.!#$%&'*+^`|~" {
			headers = append(headers, strings.ReplaceAll(name, "-", string(punctuation))+": forged", strings.Replace(name, "-", string(punctuation), 1)+": forged")
		}
	}
	for _, trusted := range []string{"10.0.0.0/8", "127.0.0.0/8"} {
		f.publish(func(s *routing.Site) { s.TrustedProxies = networks(trusted) })
		mentionsAll(t, f.ask("GET /", headers...).body, ": kept", "!forged")
		mentionsAll(t, f.ask("GET /", append(headers, "Connection: Upgrade", "Upgrade: websocket")...).body, ": kept", "!forged")
	}
}

func TestClientAddress(t *testing.T) {
	t.Parallel()
	f := start(t, func(w http.ResponseWriter, r *http.Request) {
		h := r.Header
		fmt.Fprint(w, h.Get("X-Forwarded-For"), " ", h.Get("X-Forwarded-Proto"), h.Get("Forwarded"), h.Get("X_Real_IP"), h.Get("X-Forwarded-Port"))
		equal(t, "X-Real-IP", h.Get("X-Real-IP"), h.Get("X-Forwarded-For"))
	})
	const version1 = "PROXY TCP4 192.0.2.7 127.0.0.1 1000 80\r\n"
	ipv6 := &net.TCPAddr{IP: net.ParseIP("2001:db8::7"), Port: 1000}
	version2 := string(must(proxyproto.HeaderProxyFromAddrs(2, ipv6, ipv6).Format()))
	other := routing.Site{Hosts: []string{"other.test"}, TrustedProxies: networks("127.0.0.0/8"), ProxyProtocol: true}
	for _, c := range []struct {
		name, trusted      string
		proxyProtocol      bool
		before, hops, want string
	}{
		{"a stranger", "10.0.0.0/8", false, "", "192.0.2.1", "127.0.0.1 http"},
		{"from the right", "127.0.0.0/8", false, "", "192.0.2.1, 192.0.2.2:80,127.0.0.9", "192.0.2.2 https443"},
		{"no address", "127.0.0.0/8", false, "", "192.0.2.1, unknown", "0.0.0.0 https443"},
		{"PROXY 1", "127.0.0.0/8", true, version1, "192.0.2.1", "192.0.2.7 http"},
		{"PROXY 2", "127.0.0.0/8", true, version2, "192.0.2.1", "2001:db8::7 http"},
		{"PROXY is missing", "127.0.0.0/8", true, "", "192.0.2.1", "127.0.0.1 http"},
		{"another site's balancer", "10.0.0.0/8", true, version1, "192.0.2.1", "127.0.0.1 http"},
	} {
		f.publish(func(s *routing.Site) { s.TrustedProxies, s.ProxyProtocol = networks(c.trusted), c.proxyProtocol }, other)
		equal(t, c.name, f.open(c.before+head("POST /", "X-Forwarded-For: "+c.hops, "X-Forwarded-Proto: https", "X-Forwarded-Port: 443",
			"Forwarded: for=x", "X-Real-IP: x", "X_Real_IP: x", "Connection: X-Forwarded-For")).answer().body, c.want)
	}
	f.publish(func(*routing.Site) {})
	equal(t, "PROXY from a stranger", f.open(version1+head("GET /")).answer().status, 400)
}

func TestOnlyBalancersConnectBeforeTheFirstCertificate(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	equal(t, "no certificates", f.SetCertificates(nil), nil)
	for balancers, want := range map[string]bool{"127.0.0.0/8": true, "10.0.0.0/8": false} {
		f.publish(func(s *routing.Site) { s.TLS, s.TrustedProxies = state.TLSAuto, networks(balancers) })
		client := f.transport(h1).(*http.Transport)
		client.TLSClientConfig.InsecureSkipVerify = true
		equal(t, balancers, send(client, get(shop)).body == "web", want)
		client.CloseIdleConnections()
	}
}

func TestOtherSystemsDoNotHaveTheNodesAddress(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		f := start(t, describes)
		f.publish(func(s *routing.Site) { s.Paths[0].Allow = networks("127.0.0.0/8") })
		for sender, admitted := range map[routing.Sender]bool{routing.SenderMachine: true, "shop": true, "blog": false, routing.SenderUnknown: false} {
			f.sender.Store(&sender)
			equal(t, string(sender)+" is admitted", send(f.transport(protocol), get(shop)).status == http.StatusOK, admitted)
			equal(t, string(sender)+" is logged as the node", f.nextEntry().Client.IsLoopback(), admitted)
		}
	})
}
