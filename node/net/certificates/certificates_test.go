package certificates

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var shopIngress = state.Ingress{Hosts: []string{shop}}

func TestOneOrderWhereverTheLeaderDies(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	var seen sync.Map
	w.ca.Intercept(func(out http.ResponseWriter, r *http.Request, pebble http.Handler) {
		pebble.ServeHTTP(out, r)
		if _, again := seen.LoadOrStore(r.URL.Path, true); !again {
			w.locked(func() { w.depose() })
		}
	})
	w.deaths.Store(true)
	w.deploy(shopIngress)
	first := w.served(shop, "")
	w.wantOrders(1)

	w.must(nil, w.ca.SetRenewalWindow(first.Serial, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)))
	seen.Clear()
	w.edit(func(s *state.State) { // a day passes
		c := s.Certificates.At(shop)
		c.Issued.At, c.Issued.AskAt = first.At.AddDate(0, 0, -1), first.AskAt.AddDate(0, 0, -1)
		s.Certificates = s.Certificates.Set(shop, c)
	})
	w.served(shop, first.Serial)
	if w.wantOrders(2); w.ca.Replacements() != 1 {
		t.Error("the renewal did not say what it replaces")
	}
}

func TestKeysReachOnlyServingNodesAndLast(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(shopIngress)
	first := w.served(shop, "")

	var published routing.Certificates
	cfg := w.nodes[worker].cfg
	cfg.Known = func() *state.State { return &state.State{Cluster: state.Cluster{ID: "test"}, Index: 1} }
	cfg.Publish = func(_ context.Context, c routing.Certificates) error { published = c; return nil }
	if err := New(cfg).syncCertificates(t.Context()); err != nil || len(published.Certificates) != 1 {
		t.Errorf("after a boot with an old journal: %d certificates, %v", len(published.Certificates), err)
	}

	cfg.Known, cfg.Listens = w.s.Load, func(context.Context) bool { return false }
	if err := New(cfg).Install(t.Context(), 0); err == nil || !strings.Contains(err.Error(), "does not listen") {
		t.Errorf("a proxy without its port is ready for the CA: %v", err)
	}
	cfg.File = t.TempDir() // which cannot be written
	full := New(cfg)
	_ = full.syncCertificates(t.Context())
	if _, err := full.installCertificates(t.Context(), nil); err == nil || len(published.Certificates) != 1 {
		t.Errorf("with a file that cannot be written: %d certificates, %v", len(published.Certificates), err)
	}

	w.deploy(state.Ingress{Hosts: []string{shop}, Nodes: []string{manager}})
	w.await(shop, func(state.Certificate) bool { return len(w.proxy(worker).Certificates) == 0 })
	if got, _ := w.nodes[manager].KeysFor(worker, []string{shop}); len(got) > 0 {
		t.Error("a node gets the key of a host that it does not serve")
	}
	w.deploy()
	w.await(shop, func(c state.Certificate) bool { return !c.Unused.IsZero() })
	next := bytes.Repeat([]byte{2}, 32)
	w.keys.Store(&[][]byte{next, (*w.keys.Load())[0]})
	w.deploy(shopIngress)
	w.served(shop, "")
	w.wantOrders(1)

	w.keys.Store(&[][]byte{next}) // rebuilt without the recovery key
	w.locked(func() { w.depose() })
	w.served(shop, first.Serial)
}

func TestDNSIsCheckedFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.ca.SetHost("moved.test", workerIP, strangerIP)
	w.ca.SetHost("balanced.test", balancerIP)
	w.ca.SetHost(shop, natIP)
	w.deploy(state.Ingress{Hosts: []string{shop, "moved.test", "balanced.test", "unknown.test"}})
	w.served("balanced.test", "")
	w.awaitProblem("dns_record_wrong moved.test points to 192.0.2.4, where another server answers.*192.0.2.1")
	w.awaitProblem("unknown.test has no A or AAAA record")
	w.awaitProblem("192.0.2.5, where port 80 does not answer.*certificates renew " + shop)
	w.wantOrders(1)
	w.must(w.renew())
	w.must(w.nodes[manager].Renew(t.Context(), "moved.test", anySystem))
	w.awaitProblem("certificate_missing moved.test .*the CA says.*unauthorized")
	if w.served(shop, ""); strings.Contains(w.problemsAt(time.Now()), shop) {
		t.Error("NAT is a problem although the CA got through")
	}
}

func TestOrderWaitsForAProxyWithoutItsAgent(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	setDown := func(down bool) {
		w.frozen.Store(down)
		w.edit(func(s *state.State) { n := s.Nodes.At(worker); n.Down = down; s.Nodes = s.Nodes.Set(worker, n) })
	}
	setDown(true)
	w.deploy(shopIngress)
	w.awaitProblem("has not reached n2, and 192.0.2.2 answers requests without that response")
	setDown(false)
	w.must(w.renew())
	w.served(shop, "")
	w.wantOrders(1)
}

func TestExternalAccountAndRateLimit(t *testing.T) {
	t.Parallel()
	key := bytes.Repeat([]byte{0xfb}, 32)
	w := newWorld(t, acmetest.Config{EAB: map[string]string{"kid": base64.RawURLEncoding.EncodeToString(key)}})
	w.deploy(shopIngress)
	w.awaitProblem("--eab-key-id")
	w.configure(api.CertificateSettingsRequest{EABKeyID: new("kid"), EABKey: base64.StdEncoding.EncodeToString(key)})
	first := w.served(shop, "")
	w.configure(api.CertificateSettingsRequest{Email: new("ops@example.org")})
	w.ca.Intercept(func(out http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if r.URL.Path != acmetest.PathNewOrder {
			pebble.ServeHTTP(out, r)
			return
		}
		out.Header().Set("Retry-After", "7200")
		http.Error(out, "too many", http.StatusTooManyRequests)
	})
	w.must(w.renew())
	w.awaitProblem("certificate_failing .*too many")
	if _, err := w.renew(); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a request before Retry-After: %v", err)
	}
	if w.served(shop, "").Serial != first.Serial || w.s.Load().Cluster.Issuers.Account.Email == "" {
		t.Error("the certificate has changed, or the account has not")
	}
}

func TestWildcardThroughAHook(t *testing.T) {
	t.Parallel()
	const script = `[ "$TOKEN" = right ] && [ $(id -u) != 0 ] || { echo "refused $TOKEN" >&2; exit 1; }
if [ $1 = present ]; then (sleep 0.1; printf %s "$3" > $0/$2) >/dev/null 2>&1 & else rm -f $0/$2; fi`
	w := newWorld(t, acmetest.Config{})
	in := state.Ingress{Hosts: []string{"*." + shop, shop}, TLS: state.IngressTLS{DNSHook: "zone", DNSEnv: map[string]string{"TOKEN": state.SecretPlaceholder("token")}}}
	w.setSecret("token", "canary")
	w.deploy(in)
	w.awaitProblem(`no DNS hook "zone"`)
	set := func(system, variable string) {
		w.must(w.nodes[manager].SetHook(t.Context(), api.DNSHook{Name: "zone", Command: []string{"/bin/sh", "-c", script, w.ca.Records}, Systems: []string{system}, Env: []string{variable}}))
	}
	set("other", "TOKEN")
	w.awaitProblem("system shop may not use")
	set("shop", "OTHER")
	w.awaitProblem("does not accept the variable TOKEN")
	w.wantOrders(0)
	set("shop", "TOKEN")
	w.awaitProblem("(?s)exit status 1.*exit status 1")
	w.setSecret("token", "right\n")
	for _, host := range in.Hosts {
		w.served(host, "")
	}
	w.wantOrders(2)
	if left, _ := os.ReadDir(w.ca.Records); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	if _, err := w.nodes[manager].RemoveHook(t.Context(), "zone"); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("removing a hook in use: %v", err)
	}
	w.locked(func() {
		if strings.Contains(w.events, "canary") || !strings.Contains(w.events, "refused [secret token]") {
			t.Error(w.events)
		}
	})
}

func TestCertificateStaysUntilItsSuccessor(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(state.Ingress{Hosts: []string{shop}, TLS: state.IngressTLS{Mode: state.TLSLocal}})
	first := w.served(shop, "")
	for _, next := range []state.Ingress{
		{Hosts: []string{shop}, TLS: state.IngressTLS{Mode: state.TLSOwn, Certificate: "unset", Key: "unset"}},
		{Hosts: []string{shop}, TLS: state.IngressTLS{DNSHook: "unknown"}},
		{Hosts: []string{state.Wildcard(shop)}},
	} {
		before := w.s.Load().Certificates.At(next.Name()).Failure.Inputs
		w.deploy(next)
		w.await(next.Name(), func(c state.Certificate) bool { return c.Failure.Count > 0 && c.Failure.Inputs != before })
		w.must(nil, w.nodes[worker].syncCertificates(t.Context()))
		if have := w.proxy(worker).Certificates; len(have) != 1 || have[0].Chain != first.Chain {
			t.Errorf("on the way to %+v the worker has %d certificates", next, len(have))
		}
	}
}

func TestAuthoritiesOfADelegatedRecord(t *testing.T) {
	t.Parallel()
	ca := acmetest.Start(t, acmetest.Config{Zone: []string{"_acme-challenge.shop.test. CNAME shop.acme.test.", "shop.test. NS ns.shop.test.", "acme.test. NS ns.acme.test."}})
	for host, want := range map[string]string{"*.shop.test": "shop.acme.test.[ns.acme.test.:53]", "www.shop.test": "_acme-challenge.www.shop.test.[ns.shop.test.:53]"} {
		if got := fmt.Sprint(lookUpNameServers(t.Context(), resolverAt(ca.Resolver), challengeRecordName(host))); got != want {
			t.Errorf("%s: %s", host, got)
		}
	}
}

func TestLocalCA(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(state.Ingress{Hosts: []string{"*.shop.localhost", "localhost"}})
	serial := ""
	for range 2 {
		issued := w.served("*.shop.localhost", serial)
		root, err := Root(w.s.Load())
		w.must(nil, err)
		leaf, err := parseLeafCertificate(issued.Chain)
		w.must(nil, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(root.Certificate))
		w.must(leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "www.shop.localhost"}))
		serial = issued.Serial
		w.configure(api.CertificateSettingsRequest{NewRoot: true})
	}
	w.wantOrders(0)
}

// selfSigned returns a pair that is valid from and until so many days from now.
func selfSigned(t testing.TB, from, until int, names ...string) (chain, key string) {
	t.Helper()
	private, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{DNSNames: names, NotBefore: time.Now().AddDate(0, 0, from), NotAfter: time.Now().AddDate(0, 0, until)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	testkit.Check(t, err)
	text, _ := keyPEM(private)
	return chainPEM(der), string(text)
}

func TestOwnCertificate(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(state.Ingress{Hosts: []string{shop}, TLS: state.IngressTLS{Mode: state.TLSOwn, Certificate: "chain", Key: "key"}})
	w.awaitProblem("certificate_missing .*secret chain is not set")
	set := func(chain, key string) { w.setSecret("chain", chain); w.setSecret("key", key) }
	chain, key := selfSigned(t, -1, 90, "*.example.org")
	set(byteOrderMark+strings.ReplaceAll(chain+key, "\n", "\r\n"), key)
	good := w.served(shop, "")
	if good.Chain != chain {
		t.Errorf("State has more than the chain: %s", good.Chain)
	}
	for days, want := range map[int]string{70: "", 80: "certificate_expiring", 91: "certificate_expired"} {
		if code, _, _ := strings.Cut(w.problemsAt(time.Now().AddDate(0, 0, days)), " "); code != want {
			t.Errorf("after %d days: %q", days, code)
		}
	}
	pair := func(chain, key string) [2]string { return [2]string{chain, key} }
	nextChain, nextKey := selfSigned(t, 0, 90, shop)
	for want, bad := range map[string][2]string{
		"do not match": {nextChain, key}, "certificate is not PEM": {key, chain}, "key is not PEM": {nextChain, "text"}, "cut off": {chain + chain[:100], key},
		"passphrase": {nextChain, "-----BEGIN ENCRYPTED PRIVATE KEY-----"}, "subjectAltName": pair(selfSigned(t, 0, 9)),
		"but for example.org": pair(selfSigned(t, 0, 9, "example.org")), "expired at": pair(selfSigned(t, -9, -1, shop)), "not valid before": pair(selfSigned(t, 1, 9, shop)),
	} {
		set(bad[0], bad[1])
		if w.awaitProblem("certificate_failing .*" + want + ".*isonomia secret set chain"); w.served(shop, "").Serial != good.Serial {
			t.Errorf("%s: it has replaced the good one", want)
		}
	}
	set(nextChain, nextKey)
	w.served(shop, good.Serial)
	w.awaitProblem("^$")
}

func FuzzValidate(f *testing.F) {
	chain, key := selfSigned(f, -1, 1, shop)
	f.Add([]byte(chain), []byte(key))
	f.Fuzz(func(t *testing.T, chain, key []byte) {
		if pair, err := validateKeyPair(shop, chain, key, time.Now()); err == nil {
			key, _ = keyPEM(pair.PrivateKey)
			if _, err := tls.X509KeyPair([]byte(chainPEM(pair.Certificate...)), key); err != nil {
				t.Errorf("a proxy could not load it: %v", err)
			}
		}
	})
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	chain, key := selfSigned(t, 0, 1, shop)
	for want, req := range map[string]api.CertificateSettingsRequest{
		"https://": {Directory: new("http://ca.test")}, "without a login": {Directory: new("https://a:b@ca.test")}, "private key": {CA: new(chain + key)},
		"no certificate": {CA: new("text")}, "a single valid e-mail": {Email: new("a@example.org, b@example.org")}, "IP:PORT": {Resolver: new("ns.test")},
		"both": {EABKeyID: new("id")}, "the id": {EABKey: "abcd"}, "base64": {EABKeyID: new("id"), EABKey: "?"},
	} {
		if _, _, err := applySettingsRequest(state.ACMESettings{}, req); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	program := []string{"/bin/true"}
	for want, hook := range map[string]api.DNSHook{
		"absolute": {Name: "a", Command: []string{"true"}}, "root": {Name: "a", Command: program, User: "root"}, "only the name": {Name: "a", Command: program, Env: []string{"A=b"}},
	} {
		if err := checkDNSHook(hook, false); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestIngressWhoseNodesAreGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(state.Ingress{Hosts: []string{shop}, Nodes: []string{"removed"}})
	w.awaitProblem("ingress_unserved no node serves " + shop)
}

func TestNewAccountHasANewKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, acmetest.Config{})
	w.deploy(shopIngress)
	first := w.served(shop, "")
	old := w.s.Load().Cluster.Issuers.Account.URL
	w.configure(api.CertificateSettingsRequest{NewAccount: true})
	w.must(w.renew())
	w.served(shop, first.Serial)
	if account := w.s.Load().Cluster.Issuers.Account.URL; account == old { // a CA returns the same account for the same key
		t.Errorf("the cluster still has the account %s", account)
	}
}
