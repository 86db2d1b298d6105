package resolver

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var names = []routing.Name{
	{Address: netip.MustParseAddr("240.0.0.1"), System: "shop", Full: "db.shop.internal", Short: []string{"db", "localhost"}},
	{Address: netip.MustParseAddr("240.0.0.2"), System: "blog", Full: "db.blog.internal", Short: []string{"db", "posts"}},
}

// serve returns the address at which r answers the services of shop.
func serve(t *testing.T, r *Resolver, network string) string {
	systemAt := func(local netip.Addr) string { return map[string]string{"127.0.0.2": "shop"}[local.String()] }
	if network == "udp" {
		conn, err := new(net.ListenConfig).ListenPacket(t.Context(), network, "127.0.0.2:0")
		testkit.Check(t, err)
		t.Cleanup(func() { conn.Close() })
		go func() { _ = r.ServePacket(conn, systemAt) }()
		return conn.LocalAddr().String()
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), network, "127.0.0.2:0")
	testkit.Check(t, err)
	t.Cleanup(func() { l.Close() })
	go func() { _ = r.Serve(l, systemAt) }()
	return l.Addr().String()
}

func summary(reply *dns.Msg) string {
	words := []string{dns.RcodeToString[reply.Rcode]}
	for _, record := range reply.Answer {
		words = append(words, dns.Field(record, 1))
	}
	return strings.Join(words, " ")
}

func TestAnswers(t *testing.T) {
	for _, network := range []string{"udp", "tcp"} {
		outside := New(nil)
		outside.SetNames([]routing.Name{{Address: netip.MustParseAddr("192.0.2.1"), Full: "wiki.shop.internal"}, {Address: netip.MustParseAddr("192.0.2.2"), Full: "www.live.test"}})
		upstreams := []string{serve(t, New(func() []string { return nil }), network), serve(t, outside, network)} // the first one fails
		r := New(func() []string { return upstreams })
		r.SetNames(names)
		r.SetCopies(routing.Copies{Systems: []string{"shop"}, Hosts: []string{"*.live.test"}})
		at := serve(t, r, network)
		for question, want := range map[string]string{
			"A dB.":                       "NOERROR 240.0.0.1",
			"A db.blog.internal.":         "NOERROR 240.0.0.2",
			"A localhost.":                "NOERROR 127.0.0.1",
			"A posts.":                    "NXDOMAIN",
			"A wiki.shop.internal.":       "NOERROR 192.0.2.1",
			"A WWW.live.test.":            "NXDOMAIN",
			"AAAA db.":                    "NOERROR",
			"PTR 2.0.0.240.in-addr.arpa.": "NOERROR db.blog.internal.",
			"AXFR internal.":              "REFUSED",
		} {
			typ, name, _ := strings.Cut(question, " ")
			reply, _, err := (&dns.Client{Net: network, Timeout: time.Minute}).Exchange(new(dns.Msg).SetQuestion(name, dns.StringToType[typ]), at)
			if err != nil || summary(reply) != want {
				t.Errorf("%s by %s: want %s, got %v: %v", question, network, want, reply, err)
			}
		}
	}
}

func TestASilentUpstreamHoldsUpNoService(t *testing.T) {
	r := New(func() []string { <-t.Context().Done(); return nil })
	r.SetNames(names)
	ask := func(system, name, want string) {
		t.Helper()
		query, _ := new(dns.Msg).SetQuestion(name, dns.TypeA).Pack()
		replies, reply, got := make(chan []byte, 1), new(dns.Msg), "waits"
		if r.handleQuery(client{system: system, network: "udp"}, query, func(b []byte) { replies <- b }); len(replies) > 0 && reply.Unpack(<-replies) == nil {
			got = summary(reply)
		}
		if got != want {
			t.Fatalf("%s in %s: got %s, want %s", name, system, got, want)
		}
	}
	for range maxForwards {
		ask("shop", "example.org.", "waits")
	}
	ask("shop", "example.org.", "SERVFAIL")
	ask("shop", "db.", "NOERROR 240.0.0.1")
	ask("blog", "example.org.", "waits")
}

func TestInternalContainersGetOnlyServiceNames(t *testing.T) {
	r := New(func() []string { t.Error("a query was forwarded"); return nil })
	r.SetNames(names)
	from := SystemAt(func(netip.Addr) string { return "shop" }).clientAt("udp", routing.InternalResolverAddress("shop"), &net.UDPAddr{})
	for name, want := range map[string]string{"db.": "NOERROR 240.0.0.1", "data.example.org.": "SERVFAIL"} {
		query, _ := new(dns.Msg).SetQuestion(name, dns.TypeA).Pack()
		replies, reply := make(chan []byte, 1), new(dns.Msg)
		r.handleQuery(from, query, func(b []byte) { replies <- b })
		if testkit.Check(t, reply.Unpack(<-replies)); summary(reply) != want {
			t.Errorf("%s: got %s, want %s", name, summary(reply), want)
		}
	}
}

func TestASlowUpstreamStillAnswers(t *testing.T) {
	origin, nextAsked := New(nil), make(chan struct{})
	origin.SetNames(names)
	at := serve(t, origin, "udp")
	slow, failing := New(func() []string { <-nextAsked; return []string{at} }), New(func() []string { close(nextAsked); return nil })
	upstreams := []string{serve(t, slow, "udp"), serve(t, failing, "udp")}
	if got := summary(New(func() []string { return upstreams }).forwardQuery("udp", new(dns.Msg).SetQuestion("db.", dns.TypeA))); got != "NOERROR 240.0.0.1" {
		t.Error(got)
	}
}

func TestUpstreamsOfResolvConf(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	err := os.WriteFile(path, []byte("search a\nnameserver 192.0.2.1\nnameserver 2001:db8::1\n"), 0o600)
	if got := strings.Join(readUpstreams(path), " "); err != nil || got != "192.0.2.1:53 [2001:db8::1]:53" {
		t.Error(got, err)
	}
}

func FuzzQuery(f *testing.F) {
	query, _ := new(dns.Msg).SetQuestion("db.", dns.TypeA).SetEdns0(1232, true).Pack()
	f.Add(query)
	f.Add(query[:12])
	r := New(nil)
	r.SetNames(names)
	f.Fuzz(func(t *testing.T, query []byte) {
		r.handleQuery(client{system: "shop", network: "udp"}, query, func(b []byte) {
			if reply := new(dns.Msg); reply.Unpack(b) != nil || !reply.Response || len(b) > maxDatagramBytes {
				t.Errorf("answered %x", b)
			}
		})
	})
}
