package certs

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhoIssues(t *testing.T) {
	t.Parallel()
	const reserved = "shop.example.org example.com *.example.net a.test db.internal nas.home.arpa nas *.com"
	for _, test := range []struct{ directory, hosts, note string }{
		{"", reserved + " localhost a.localhost", "local CA"},
		{LetsEncryptStaging, reserved, "local CA"},
		{"", "myexample.org example.org.uk test.de", "you accept its terms"},
		{"", "*.myexample.org", "a wildcard certificate needs the setting dns_hook"},
		{LocalDirectory, "myexample.org *.myexample.org", "local CA"},
		{"https://ca.test", "shop.example.org nas", ""},
		{"https://ca.test", "a.localhost", "local CA"},
	} {
		s := &state.State{}
		s.Cluster.Issuers.Settings.Directory = test.directory
		for _, n := range certificateNeedsOfIngresses(s, "shop", []state.Ingress{{Hosts: strings.Fields(test.hosts)}}) {
			if note := issuerWarningForHost(s, n) + issuerNoteForHost(s, n); !strings.Contains(note, test.note) || (n.Source == state.FromLocalCA) != (test.note == "local CA") {
				t.Errorf("%s with %q: from %s: %s", n.Host, test.directory, n.Source, note)
			}
		}
	}
}

func TestNodesKeepTheirKeysDuringADeploy(t *testing.T) {
	t.Parallel()
	on := func(node string) []state.Ingress {
		return []state.Ingress{{Hosts: []string{"a.test"}, Nodes: []string{node}}}
	}
	s := &state.State{}
	s.Systems = s.Systems.Set("shop", state.System{Published: &state.Published{Former: on("n1"), Wanted: on("n2")}})
	if nodes := CertificateNeeds(s)["a.test"].Ingress.Nodes; !slices.Equal(nodes, []string{"n1", "n2"}) {
		t.Error(nodes)
	}
}

const certificateDay = 24 * time.Hour

// certificateLife follows the steps of one host in simulated time.
type certificateLife struct {
	CertificateCase
	fault              string
	refuse             bool
	retryAfter, window time.Time
}

func newCertificateLife() *certificateLife {
	return &certificateLife{Now: time.Unix(1_800_000_000, 0),
		Need: CertificateNeed{Host: "shop.test", System: "shop", Source: state.FromACME, Origin: LetsEncrypt}}
}

// run returns when attempts were made, counted from its start.
func (l *certificateLife) run(span time.Duration) (attempts []time.Duration) {
	for start := l.Now; l.Now.Sub(start) < span; {
		switch step, wake := l.Next(); step {
		case CertificateWait:
			l.Now = start.Add(min(cmp.Or(wake, start.Add(span)).Sub(start), span))
		case CertificateTidy:
			l.Have = l.Tidied()
		case CertificateDrop, CertificateCleanUp:
			l.Have = state.Certificate{}
		case CertificateCheckDNS:
			l.Have, l.DNSChecked = l.WithDNS(l.fault), l.Now
		case CertificateAsk:
			l.Have = l.WithWindow(l.window, cmp.Or(l.window, l.window.Add(-time.Second)).Add(time.Second), time.Time{})
		case CertificateObtain:
			if attempts = append(attempts, l.Now.Sub(start).Round(time.Minute)); l.refuse {
				l.Have = l.WithFailure(SetbackValidation, "no", l.retryAfter)
			} else {
				l.Have = l.WithIssued(state.IssuedCertificate{Source: state.FromACME, Origin: l.Need.Origin, NotBefore: l.Now, NotAfter: l.Now.Add(90 * certificateDay)})
			}
		}
	}
	return attempts
}

func TestCertificateAttempts(t *testing.T) {
	t.Parallel()
	const m, h, d = time.Minute, time.Hour, certificateDay
	type times = []time.Duration
	away := func(span time.Duration) func(*certificateLife) {
		return func(l *certificateLife) {
			need := l.Need
			l.run(m)
			l.Need = CertificateNeed{}
			l.run(span)
			l.Need = need
		}
	}
	for name, test := range map[string]struct {
		before func(*certificateLife)
		span   time.Duration
		want   times
	}{
		"at two thirds":                {func(*certificateLife) {}, 130 * d, times{0, 60 * d, 120 * d}},
		"by ARI":                       {func(l *certificateLife) { l.window = l.Now.Add(10 * d) }, 10*d + m, times{0, 10 * d}},
		"a window that is always past": {func(l *certificateLife) { l.window = l.Now.Add(-d) }, 3 * h, times{0, h, 2 * h}},
		"a window after the expiry":    {func(l *certificateLife) { l.window = l.Now.Add(999 * d) }, 90 * d, times{0, 90 * d * 3 / 4}},
		"back-off":                     {func(l *certificateLife) { l.refuse = true }, 3 * h, times{0, 5 * m, 15 * m, 35 * m, 75 * m, 155 * m}},
		"NAT delays only the first":    {func(l *certificateLife) { l.fault = "silent" }, 61 * d, times{10 * m, 60*d + 10*m}},
		"a request skips DNS":          {func(l *certificateLife) { l.fault, l.Have.Requested = "silent", true }, d, times{0}},
		"a mended record": {func(l *certificateLife) {
			l.fault, l.refuse = "none", true
			l.run(d)
			l.fault, l.refuse, l.DNSChecked = "", false, time.Time{}
		}, d, times{0}},
		"other settings":   {func(l *certificateLife) { l.refuse = true; l.run(d); l.refuse, l.Need.Inputs = false, "new" }, d, times{0}},
		"a short undeploy": {away(20 * d), d, nil},
		"a long undeploy":  {away(31 * d), d, times{0}},
		"Retry-After binds all": {func(l *certificateLife) {
			l.refuse, l.retryAfter = true, l.Now.Add(3*h)
			l.run(h)
			l.refuse, l.Have.Requested, l.Need.Inputs = false, true, "new"
		}, d, times{2 * h}},
		"an impatient person": {func(l *certificateLife) {
			for range 10 {
				l.refuse, l.Have.Requested = true, true
				l.run(m)
			}
		}, h, times{51 * m}},
	} {
		l := newCertificateLife()
		test.before(l)
		if got := l.run(test.span); !slices.Equal(got, test.want) {
			t.Errorf("%s: attempts after %v, want %v", name, got, test.want)
		}
	}
}

func TestRequestsLeaveOneCertificateOfTheWeek(t *testing.T) {
	t.Parallel()
	l, issued := newCertificateLife(), 0
	for range 10 {
		l.Have.Requested = !l.EarliestRequest().After(l.Now)
		issued += len(l.run(time.Hour))
	}
	if issued != letsEncryptRateLimit-1 {
		t.Errorf("%d certificates", issued)
	}
}

func TestCertificatesAfterAWrongClock(t *testing.T) {
	t.Parallel()
	const year = 365 * certificateDay
	l := newCertificateLife()
	l.run(time.Minute)
	right := l.Now
	l.Now, l.refuse = right.Add(year), true
	l.run(time.Hour)
	if l.Now, l.refuse = right, false; len(l.run(time.Hour)) != 1 || l.Have.Failure.Count > 0 {
		t.Errorf("the failures under a clock that was ahead hold it up: %+v", l.Have)
	}

	k := CertificateCase{Need: CertificateNeed{Host: "shop.test", Source: state.FromLocalCA, Origin: "local"}, Now: right.Add(year)}
	k.Have = k.WithIssued(state.IssuedCertificate{Source: state.FromLocalCA, Origin: "local", NotBefore: k.Now, NotAfter: k.Now.Add(90 * certificateDay)})
	for now, due := range map[time.Time]bool{k.Now: false, right: true, time.Unix(0, 0): false} {
		if k.Now = now; k.needsNewCertificate() != due {
			t.Errorf("at %v a local certificate of %v is due: %v", now, k.Have.Issued.NotBefore, !due)
		}
	}
}
