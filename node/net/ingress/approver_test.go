package ingress

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// approvingSite is a fixture whose service approves the hosts customer*. It also plays the cluster, which gives such a host a certificate at once.
type approvingSite struct {
	*fixture
	questions, status atomic.Int32 // status, if set, answers all questions
	fault             atomic.Pointer[string]
}

func startApproving(t *testing.T, adjust ...func(*limits)) *approvingSite {
	f := &approvingSite{}
	f.fixture = start(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/check" {
			fmt.Fprint(w, r.Host)
			return
		}
		f.questions.Add(1)
		equal(t, "the question", r.Host+" "+r.Header.Get("X-Forwarded-Proto")+" "+r.FormValue("v"), "shop.test https 2")
		if status := f.status.Load(); status != 0 {
			w.WriteHeader(int(status))
		} else if !strings.HasPrefix(r.FormValue("domain"), "customer") {
			w.WriteHeader(http.StatusNotFound)
		}
	}, adjust...)
	issued := f.certificate("shop.test", "customer1.test", "customer2.test")
	f.SetCertificates([]routing.Certificate{{Hosts: []string{"shop.test"}, Chain: issued.Chain, Key: issued.Key}})
	var cluster sync.Mutex
	f.approver.relay = func(a routing.Approval) error {
		if a.Fault != "" {
			f.fault.Store(&a.Fault)
		} else if slices.Contains(issued.Hosts, a.Host) {
			go func() {
				cluster.Lock()
				defer cluster.Unlock()
				hosts := slices.Compact(slices.Sorted(slices.Values(append([]string{a.Host}, f.approved.Load().Hosts...))))
				f.SetCertificates([]routing.Certificate{{Hosts: append([]string{"shop.test"}, hosts...), Chain: issued.Chain, Key: issued.Key}})
				f.SetApprovedHosts(routing.ApprovedHosts{System: a.System, Hosts: hosts})
			}()
		}
		return nil
	}
	f.publish(func(s *routing.Site) { s.TLS, s.ApproveHosts = state.TLSAuto, "/check?v=2" })
	return f
}

func (f *approvingSite) visit(host string) answer { return send(f.transport(h1), get("https://"+host)) }

func (f *approvingSite) visitPlain(host, path string) int {
	w := f.open("GET " + path + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n")
	defer w.Close()
	return w.answer().status
}

func TestFirstVisitOfAnApprovedHost(t *testing.T) {
	eachProtocol(t, func(t *testing.T, protocol string) {
		f := startApproving(t, func(l *limits) { l.refusal = time.Hour })
		var visits sync.WaitGroup
		for range 8 {
			client := f.transport(protocol)
			visits.Go(func() { equal(t, "the page", send(client, get("https://customer1.test")).body, "customer1.test") })
		}
		visits.Wait()
		equal(t, "questions, with the made-up name", f.questions.Load(), 2)

		smuggled := get("https://customer1.test")
		smuggled.Host = "stranger.test"
		equal(t, "an unapproved Host on an approved connection", send(f.transport(protocol), smuggled).status, http.StatusNotFound)
		equal(t, "an unapproved handshake fails", send(f.transport(protocol), get("https://stranger.test")).err != nil, true)
		equal(t, "an unapproved Host without TLS", f.visitPlain("stranger.test", "/"), http.StatusNotFound)
		for _, host := range []string{"192.0.2.1", "[::1]", "customer", "customer&x=.test", "*.customer.test"} {
			equal(t, host, f.visitPlain(host, "/"), http.StatusNotFound)
		}
		equal(t, "a scanner's challenge", f.visitPlain("customer2.test", routing.ChallengePath+"x"), http.StatusNotFound)
		equal(t, "questions after the strangers", f.questions.Load(), 3)
		equal(t, "an approved Host without TLS", f.visitPlain("Customer2.test.", "/"), http.StatusPermanentRedirect)
	})
}

func TestApprovalIsWithdrawnOnlyByARefusal(t *testing.T) {
	t.Parallel()
	f := startApproving(t, func(l *limits) { l.approval, l.refusal, l.recheck = 0, 0, patience })
	for _, step := range []struct {
		status   int32
		isServed bool
	}{{0, true}, {500, true}, {429, true}, {302, true}, {404, false}, {500, false}, {200, false}, {0, true}} {
		f.status.Store(step.status)
		equal(t, fmt.Sprint("served after status ", step.status), f.visit("customer1.test").body == "customer1.test", step.isServed)
	}
	f.set("web", routing.Route{})
	equal(t, "without the service", f.visit("customer1.test").status, http.StatusServiceUnavailable)
}

func TestApprovalAloneServesNoHost(t *testing.T) {
	t.Parallel()
	f := startApproving(t, func(l *limits) { l.firstVisit, l.refusal = time.Millisecond, 0 })
	equal(t, "a host that the cluster does not give to the site", f.visitPlain("customer3.test", "/"), http.StatusNotFound)
	f.status.Store(http.StatusOK)
	equal(t, "a service that approves everything", f.visitPlain("customer1.test", "/"), http.StatusNotFound)
	equal(t, "its fault is reported", strings.Contains(*f.fault.Load(), "made-up name"), true)
}

func TestStrangersStarveNoHost(t *testing.T) {
	t.Parallel()
	f := startApproving(t)
	ask := func(host string, client netip.Addr) hostAnswer {
		return f.approver.verdictOn(context.Background(), hostQuestion{site: f.sites.Load().approving, host: host, client: client}).answer
	}
	began := time.Now()
	var flood sync.WaitGroup
	for i := range 2000 {
		flood.Go(func() { ask(fmt.Sprintf("stranger%d.test", i), netip.MustParseAddr("192.0.2.1")) })
	}
	flood.Wait()
	if most := clientRefusalBurst + maxNewHostQuestions + time.Since(began).Seconds()*clientRefusalsPerSecond; float64(f.questions.Load()) > most {
		t.Errorf("one client caused %d questions", f.questions.Load())
	}
	equal(t, "another client's host", ask("customer3.test", netip.MustParseAddr("192.0.2.2")), hostApproved)

	f.SetApprovedHosts(routing.ApprovedHosts{System: "shop", Hosts: []string{"customer3.test"}})
	for i := range 3 * maxRemembered {
		f.approver.remember(hostQuestion{site: f.sites.Load().approving, host: fmt.Sprint(i), client: netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})}, hostRefused, false)
	}
	equal(t, "remembered verdicts and clients", len(f.approver.verdicts)+len(f.approver.clients), 2*maxRemembered)
	equal(t, "the verdict on a listed host", f.approver.verdicts[verdictKey{"shop", "customer3.test"}].answer, hostApproved)
}
