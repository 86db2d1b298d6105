package certs

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const customer = "www.customer.com"

func approvingCluster() *state.State {
	s := &state.State{}
	s.Nodes = s.Nodes.Set("n1", state.Node{Name: "n1"}).Set("n2", state.Node{Name: "n2"})
	publish(s, "shop", state.Ingress{Hosts: []string{"shop.com"}, Nodes: []string{"n1"}, ApproveHosts: "/check", TLS: state.IngressTLS{Mode: state.TLSAuto, DNSHook: "zone"}})
	return s
}

func publish(s *state.State, system string, in ...state.Ingress) {
	s.Systems = s.Systems.Set(system, state.System{Name: system, Published: &state.Published{Wanted: in}})
}

func TestWhoGetsAnApprovedHost(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	names := func(host string) func(*state.State) {
		return func(s *state.State) { publish(s, "blog", state.Ingress{Hosts: []string{host}}) }
	}
	has := func(c state.Certificate) func(*state.State) {
		return func(s *state.State) { s.Certificates = s.Certificates.Set(c.Host, c) }
	}
	for name, test := range map[string]struct {
		before  func(*state.State)
		refusal string
	}{
		"a free host":                 {names("blog.com"), ""},
		"a named host":                {names(customer), "another ingress"},
		"a host under a wildcard":     {names("*.customer.com"), "another ingress"},
		"a host that was named":       {has(state.Certificate{Host: customer, System: "blog", Unused: now}), "another ingress"},
		"a wildcard that was named":   {has(state.Certificate{Host: "*.customer.com", System: "blog", Unused: now}), "another ingress"},
		"its own former host":         {has(state.Certificate{Host: customer, System: "shop", Unused: now}), ""},
		"the former approver's host":  {has(state.Certificate{Host: customer, System: "blog", Unused: now, Approved: now}), ""},
		"a node that does not serve":  {func(s *state.State) { s.Nodes = s.Nodes.Set("n1", state.Node{Name: "n3"}) }, "serves no ingress"},
		"a system that does not take": {func(s *state.State) { publish(s, "shop") }, "serves no ingress"},
		"too many hosts": {func(s *state.State) {
			for i := range MaxApprovedHosts {
				has(state.Certificate{Host: fmt.Sprint(i)})(s)
			}
		}, "already has 4000"},
	} {
		s := approvingCluster()
		test.before(s)
		c, err := Approval{"n1", "shop", customer}.Record(s, now)
		if (err == nil) != (test.refusal == "") || !strings.Contains(fmt.Sprint(err), test.refusal) {
			t.Errorf("%s: %v", name, err)
		} else if err == nil {
			has(*c)(s)
			if need := CertificateNeeds(s)[customer]; !need.Approved || need.System != "shop" || !need.ByHTTP() {
				t.Errorf("%s: %+v", name, need)
			}
			if names("*.customer.com")(s); CertificateNeeds(s)[customer].Host != "" {
				t.Errorf("%s: a later wildcard of another system does not get the host", name)
			}
		}
	}
}

func TestApprovedHostsAreOrderedOnlyAtVisits(t *testing.T) {
	t.Parallel()
	const s, m, h, d = time.Second, time.Minute, time.Hour, certificateDay
	type times = []time.Duration
	for name, test := range map[string]struct {
		fault          string
		refuse         bool
		visits, orders times
		writes         int
		droppedAt      time.Duration
	}{
		"one visit":              {"", false, times{0}, times{0}, 1, 90 * d},
		"visits before renewal":  {"", false, times{0, s, d, 59 * d}, times{0}, 1, 90 * d},
		"a visit renews":         {"", false, times{0, 70 * d, 71 * d}, times{0, 70 * d}, 2, 160 * d},
		"a visit after expiry":   {"", false, times{0, 100 * d}, times{0, 100 * d}, 2, 190 * d},
		"DNS points elsewhere":   {"elsewhere", false, times{0, s, 20 * m}, nil, 2, 80 * m},
		"visits obey a back-off": {"", true, times{0, m, 6 * m, 12 * m, h}, times{0, 6 * m, h}, 3, d + h},
	} {
		cluster, l := approvingCluster(), newCertificateLife()
		l.fault, l.refuse = test.fault, test.refuse
		start, writes := l.Now, 0
		var orders times
		runUntil := func(end time.Duration) {
			for l.Have.Host != "" && l.Now.Sub(start) < end { // in steps, to notice a drop
				at, span := l.Now.Sub(start), min(h, end-l.Now.Sub(start))
				if step, _ := l.Next(); step == CertificateDrop {
					l.Have = state.Certificate{}
					break
				}
				span = min(span, l.abandonedAt().Sub(l.Now))
				for _, attempt := range l.run(span) {
					orders = append(orders, at+attempt)
				}
			}
		}
		for _, at := range test.visits {
			runUntil(at)
			if l.Now, cluster.Certificates = start.Add(at), cluster.Certificates.Delete(customer); l.Have.Host != "" {
				cluster.Certificates = cluster.Certificates.Set(customer, l.Have)
			}
			if c, err := (Approval{"n1", "shop", customer}).Record(cluster, l.Now); err != nil {
				t.Fatal(err)
			} else if c != nil {
				cluster.Certificates, writes = cluster.Certificates.Set(customer, *c), writes+1
				l.Have, l.Need = *c, CertificateNeeds(cluster)[customer]
			}
		}
		runUntil(999 * d)
		if !slices.Equal(orders, test.orders) || writes != test.writes || l.Now.Sub(start) != test.droppedAt {
			t.Errorf("%s: orders at %v, %d writes, dropped at %v", name, orders, writes, l.Now.Sub(start))
		}
	}
}

func FuzzApprovedHostName(f *testing.F) {
	for _, host := range []string{customer, "xn--bcher-kva.de", "*.a.com", "a..com", "1.2.3.4", "a.com&x=1", "A.com", "a_b.com", "-a.com"} {
		f.Add(host)
	}
	f.Fuzz(func(t *testing.T, host string) {
		_, err := Approval{"n1", "shop", host}.Record(approvingCluster(), time.Now())
		if _, noAddress := netip.ParseAddr(host); err == nil && (noAddress == nil || url.QueryEscape(host) != host || strings.ToLower(host) != host || strings.Contains(host, "..")) {
			t.Errorf("%q is approved", host)
		}
	})
}
