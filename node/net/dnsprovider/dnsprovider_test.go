package dnsprovider

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/dnstest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// hookScript keeps a file for each name, with a line "TTL TYPE VALUE" for each record.
const hookScript = `[ "$TOKEN" = right ] || { echo "refused $TOKEN" >&2; exit 1; }
cd "$0"; touch "$2"
case $1 in
list) awk '$2 != "TXT" { print $3 }' "$2" ;;
add) echo "$5 $3 $4" >>"$2" ;;
present) grep -qF -e "$3" "$2" || echo "60 TXT $3" >>"$2" ;;
*) awk -v value="${4:-$3}" '$3 != value' "$2" >next; mv next "$2" ;;
esac`

// zone is a provider whose zone has an address with a long TTL at its apex, a wildcard, and the alias www.
type zone struct {
	provider state.DNSProvider
	cfg      Config
	login    string
	records  func(name string) []string
}

func (z zone) open(t *testing.T, name, login string) *Name {
	t.Helper()
	z.cfg.Secret = func(string) ([]byte, error) { return []byte(login), nil }
	n, err := Open(z.cfg, z.provider, name)
	testkit.Check(t, err)
	return n
}

func knotZone(t *testing.T) zone {
	k := dnstest.StartKnot(t, dnstest.KnotConfig{Records: []string{"@ 3600 A 192.0.2.9", "* 60 A 192.0.2.8", "www 60 CNAME old.example."}})
	return zone{login: dnstest.Key + "\n", records: k.Records,
		provider: state.DNSProvider{Kind: state.DNSUpdate, Secret: "login", Server: k.Server, KeyName: dnstest.KeyName, Algorithm: "hmac-sha256"}}
}

func cloudflareZone(more ...dnstest.CloudflareRecord) (zone, *dnstest.Cloudflare) {
	c := dnstest.NewCloudflare(append(more, dnstest.CloudflareRecord{Type: "A", Name: dnstest.Zone, Content: "192.0.2.9"},
		dnstest.CloudflareRecord{Type: "A", Name: "*." + dnstest.Zone, Content: "192.0.2.8", TTL: 60},
		dnstest.CloudflareRecord{Type: "CNAME", Name: "www." + dnstest.Zone, Content: "old.example", TTL: 60})...)
	return zone{provider: state.DNSProvider{Kind: state.DNSCloudflare, Secret: "login"}, cfg: Config{Transport: c}, login: dnstest.Token + "\n", records: c.Records}, c
}

func hookZone(t *testing.T) zone {
	dir, s := testkit.OpenDir(t), &state.State{}
	err := os.Chmod(dir, 0o777) // hooks run as nobody
	for name, line := range map[string]string{"": "60 A 192.0.2.9\n", "*.": "60 A 192.0.2.8\n", "www.": "60 CNAME old.example.\n"} {
		path := filepath.Join(dir, name+dnstest.Zone+".")
		err = errors.Join(err, os.WriteFile(path, []byte(line), 0o600), os.Chmod(path, 0o666))
	}
	testkit.Check(t, err)
	s.Cluster.Issuers.Settings.Hooks = map[string]state.DNSHook{"zone": {Command: []string{"/bin/sh", "-c", hookScript, dir}, Env: []string{"TOKEN"}}}
	return zone{provider: state.DNSProvider{Kind: state.DNSByHook, Hook: "zone", Env: map[string]string{"TOKEN": state.SecretPlaceholder("login")}},
		cfg: Config{State: s}, login: "right", records: func(name string) []string {
			text, _ := os.ReadFile(filepath.Join(dir, name+"."))
			return slices.Sorted(strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' }))
		}}
}

func eachProvider(t *testing.T, test func(*testing.T, zone)) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) zone{"knot": knotZone, "hook": hookZone, "cloudflare": func(*testing.T) zone { z, _ := cloudflareZone(); return z }} {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, start(t)) })
	}
}

func wantValues(t *testing.T, n *Name, want string) {
	t.Helper()
	if got, _, err := n.Addresses(t.Context()); err != nil || strings.Join(got, " ") != want {
		t.Fatalf("%s has %q, %v; want %q", n.name, got, err, want)
	}
}

func (z zone) want(t *testing.T, err error, name string, want ...string) {
	t.Helper()
	if got := z.records(name); err != nil || !slices.Equal(got, want) {
		t.Fatalf("%s has %q, %v; want %q", name, got, err, want)
	}
}

func TestAddresses(t *testing.T) {
	eachProvider(t, func(t *testing.T, z zone) {
		ctx := t.Context()
		for _, host := range []string{"a.shop." + dnstest.Zone, "*.b." + dnstest.Zone} {
			n := z.open(t, host, z.login)
			wantValues(t, n, "") // not those of the wildcard above it
			z.want(t, n.Add(ctx, []string{"192.0.2.1", "192.0.2.2", "2001:db8::1"}, time.Minute), host, "60 A 192.0.2.1", "60 A 192.0.2.2", "60 AAAA 2001:db8::1")
			wantValues(t, n, "192.0.2.1 192.0.2.2 2001:db8::1")
			for range 2 {
				z.want(t, n.Delete(ctx, []string{"192.0.2.1", "2001:db8::1"}), host, "60 A 192.0.2.2")
			}
		}
		apex := z.open(t, dnstest.Zone, z.login)
		wantValues(t, apex, "192.0.2.9")
		z.want(t, apex.Retime(ctx, []string{"192.0.2.9"}, time.Minute), dnstest.Zone, "60 A 192.0.2.9")

		www := z.open(t, "www."+dnstest.Zone, z.login)
		wantValues(t, www, "old.example")
		z.want(t, www.ReplaceAlias(ctx, []string{"old.example"}, []string{"192.0.2.1"}, time.Minute), www.name, "60 A 192.0.2.1")
		z.want(t, nil, "*."+dnstest.Zone, "60 A 192.0.2.8")
	})
}

// TestChallenges has two at once, as a wildcard and its domain do.
func TestChallenges(t *testing.T) {
	eachProvider(t, func(t *testing.T, z zone) {
		const record = "_acme-challenge." + dnstest.Zone
		ctx, open := t.Context(), func() *Name { return z.open(t, record+".", z.login) }
		z.want(t, errors.Join(open().Present(ctx, "-one"), open().Present(ctx, "two"), open().Present(ctx, "two")), record, "60 TXT -one", "60 TXT two")
		z.want(t, errors.Join(open().CleanUp(ctx, "-one"), open().CleanUp(ctx, "-one")), record, "60 TXT two")
	})
}

func TestRefusalsCostNoRecord(t *testing.T) {
	t.Parallel()
	const tooShort = 30 * time.Second
	hooked := hookZone(t)
	hooked.cfg.State.Cluster.Issuers.Settings.Hooks["zone"].Command[2] = `[ "$5" != 30 ] || exit 3; ` + hookScript
	cloud, _ := cloudflareZone(dnstest.CloudflareRecord{Type: "A", Name: dnstest.Zone, Content: "192.0.2.1"})
	for says, z := range map[string]zone{"status 3": hooked, "Invalid TTL": cloud} {
		www := z.open(t, "www."+dnstest.Zone, z.login)
		wantValues(t, www, "old.example")
		if err := www.ReplaceAlias(t.Context(), []string{"old.example"}, []string{"192.0.2.1"}, tooShort); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("%v, want %q", err, says)
		}
		wantValues(t, www, "old.example")
	}
	apex := cloud.open(t, dnstest.Zone, cloud.login)
	wantValues(t, apex, "192.0.2.1 192.0.2.9")
	if apex.Retime(t.Context(), []string{"192.0.2.1", "192.0.2.9"}, tooShort) == nil {
		t.Error("the TTL was taken")
	}
	wantValues(t, apex, "192.0.2.1 192.0.2.9")
}

func TestChallengeAtAnAlias(t *testing.T) {
	t.Parallel()
	cloud, _ := cloudflareZone()
	for _, z := range []zone{knotZone(t), cloud} {
		if err := z.open(t, "www."+dnstest.Zone, z.login).Present(t.Context(), "text"); !strings.Contains(fmt.Sprint(err), "is a CNAME for old.example,") {
			t.Errorf("%s: %v", z.provider.Kind, err)
		}
	}
}

func TestWrongLogin(t *testing.T) {
	eachProvider(t, func(t *testing.T, z zone) {
		const wrong = "Y2FuYXJ5"
		_, _, err := z.open(t, dnstest.Zone, wrong).Addresses(t.Context())
		failure, _ := errors.AsType[*Error](err)
		if failure == nil || !strings.Contains(strings.ToLower(err.Error()+failure.Output), "secret login") || strings.Contains(err.Error()+failure.Output, wrong) {
			t.Errorf("%#v", err)
		}
	})
}

func TestNameServerFailures(t *testing.T) {
	t.Parallel()
	z := knotZone(t)
	for want, change := range map[string]func(*state.DNSProvider){
		"does not let":          func(p *state.DNSProvider) { p.KeyName = dnstest.ReadOnlyKeyName },
		"does not know the key": func(p *state.DNSProvider) { p.Algorithm = "hmac-sha512" },
		"connection refused":    func(p *state.DNSProvider) { p.Server = stoppedServer(t) },
	} {
		other := z
		change(&other.provider)
		if _, _, err := other.open(t, dnstest.Zone, z.login).Addresses(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if _, _, err := z.open(t, "shop.elsewhere.test", z.login).Addresses(t.Context()); !strings.Contains(fmt.Sprint(err), "zone") {
		t.Errorf("another zone: %v", err)
	}
	z.cfg.Secret = func(string) ([]byte, error) { return []byte("hmac-sha256:writer:" + dnstest.Key), nil }
	if _, err := Open(z.cfg, z.provider, dnstest.Zone); !strings.Contains(fmt.Sprint(err), "the key alone") {
		t.Errorf("a key as nsupdate takes it: %v", err)
	}
}

func stoppedServer(t *testing.T) string {
	k := dnstest.StartKnot(t, dnstest.KnotConfig{})
	k.Stop()
	return k.Server
}

func TestCloudflareKeepsItsProxyAndTTLs(t *testing.T) {
	t.Parallel()
	const behind, plain = "behind." + dnstest.Zone, "plain." + dnstest.Zone
	z, _ := cloudflareZone(dnstest.CloudflareRecord{Type: "A", Name: behind, Content: "192.0.2.1", Proxied: true},
		dnstest.CloudflareRecord{Type: "A", Name: plain, Content: "192.0.2.1"}, dnstest.CloudflareRecord{Type: "A", Name: plain, Content: "192.0.2.2"})
	n := z.open(t, behind, z.login)
	if _, ttls, err := n.Addresses(t.Context()); err != nil || len(ttls) > 0 {
		t.Errorf("Cloudflare chooses the TTL of a proxied record: %v, %v", ttls, err)
	}
	z.want(t, n.Add(t.Context(), []string{"192.0.2.2"}, time.Minute), behind, "1 A 192.0.2.1 proxied", "1 A 192.0.2.2 proxied")

	n = z.open(t, plain, z.login)
	wantValues(t, n, "192.0.2.1 192.0.2.2")
	z.want(t, n.Retime(t.Context(), []string{"192.0.2.1", "192.0.2.2"}, time.Minute), plain, "60 A 192.0.2.1", "60 A 192.0.2.2")
}

func TestCloudflareFailures(t *testing.T) {
	t.Parallel()
	z, api := cloudflareZone()
	if _, _, err := z.open(t, "shop.elsewhere.test", z.login).Addresses(t.Context()); !strings.Contains(fmt.Sprint(err), "cannot read any Cloudflare zone") {
		t.Errorf("another zone: %v", err)
	}
	n := z.open(t, dnstest.Zone, z.login)
	wantValues(t, n, "192.0.2.9")
	for _, test := range []struct {
		status     int
		body, want string
	}{
		{http.StatusBadGateway, "<html>", "answers 502"},
		{http.StatusOK, "<html>", "answers 200"},
		{http.StatusOK, `{"success": true, "result": null}`, "incomplete"},
		{http.StatusOK, `{"success": true, "result": []}`, "incomplete"},
		{http.StatusFound, "", "answers 302"},
		{http.StatusTooManyRequests, "{}", "answers 429"},
	} {
		api.Intercept(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "300")
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(test.status)
			_, _ = fmt.Fprint(w, test.body)
		})
		_, _, err := n.Addresses(t.Context())
		failure, _ := errors.AsType[*Error](err)
		if failure == nil || !strings.Contains(err.Error(), test.want) || failure.RetryAt.After(time.Now()) != (test.status == http.StatusTooManyRequests) {
			t.Errorf("%+v: %#v", test, err)
		}
	}
}

func FuzzParseListing(f *testing.F) {
	for _, seed := range []string{"192.0.2.1\r\n\n2001:db8::1", "old.example.\n192.0.2.1\n", "error: no such zone", ";; connection timed out."} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, output string) {
		records, err := parseHookListOutput(output)
		for _, r := range records {
			if _, bad := r.Parse(); err != nil || bad != nil || strings.ContainsAny(r.Data, " \n") || r.Type == typeCNAME && len(records) > 1 {
				t.Errorf("%+v, %v, %v", records, err, bad)
			}
		}
	})
}
