package testcluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

const (
	loadHost = "shop.example.org"
	loadRate = 200 // requests a second
	// maxUnanswered is the number of clients. Requests that are due while all of them wait are sent late, and none is left out.
	maxUnanswered = 24
)

// siteLoad sends requests to the ingress of some nodes at a steady rate, over kept connections of HTTP/1.1 and 2. It repeats no POST.
type siteLoad struct {
	t        *testing.T
	c        *Cluster
	entries  []*Node
	ca       *acmetest.CA
	stop     func()
	began    time.Time
	answered atomic.Int64
	// obeysGoAway sends a POST again that a retiring proxy has declared unprocessed, as HTTP/2 provides.
	obeysGoAway atomic.Bool

	mu      sync.Mutex
	failed  []string
	longest time.Duration
	done    map[string]int // by request
}

func siteTransport(n *Node, roots *x509.CertPool, http2 bool) *http.Transport {
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: http2, MaxIdleConnsPerHost: loadRate,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return n.DialContext(ctx, network, strings.Replace(address, loadHost, n.Address().String(), 1))
		}}
}

// loadSite takes turns among requests such as "POST /order".
func loadSite(t *testing.T, entries []*Node, ca *acmetest.CA, requests ...string) *siteLoad {
	l := &siteLoad{t: t, c: entries[0].c, entries: entries, ca: ca, done: map[string]int{}}
	l.awaitCertificate("")
	var clients []*http.Transport
	for _, n := range entries {
		clients = append(clients, siteTransport(n, ca.Roots, false), siteTransport(n, ca.Roots, true))
	}
	ctx, cancel := context.WithCancel(t.Context())
	l.began = time.Now()
	var running sync.WaitGroup
	running.Go(func() {
		slots := make(chan struct{}, maxUnanswered)
		for i := 0; ctx.Err() == nil; i++ {
			time.Sleep(time.Until(l.began.Add(time.Duration(i) * time.Second / loadRate)))
			slots <- struct{}{}
			running.Go(func() {
				l.send(clients[i%len(clients)], requests[i/len(clients)%len(requests)])
				<-slots
			})
		}
	})
	l.stop = func() {
		cancel()
		running.Wait()
		for _, client := range clients {
			client.CloseIdleConnections()
		}
	}
	t.Cleanup(l.stop)
	return l
}

func (l *siteLoad) send(client *http.Transport, request string) {
	ctx, cancel := context.WithTimeout(context.Background(), smokeTimeout)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	r, _ := http.NewRequestWithContext(ctx, method, "https://"+loadHost+path, nil)
	if method == http.MethodPost {
		r.Body, r.ContentLength = io.NopCloser(strings.NewReader("order")), 5
		if client.ForceAttemptHTTP2 && l.obeysGoAway.Load() {
			r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("order")), nil }
		}
	}
	began := time.Now()
	response, err := client.RoundTrip(r)
	if err == nil {
		defer response.Body.Close()
		if _, err = io.Copy(io.Discard, response.Body); response.StatusCode >= http.StatusBadRequest {
			err = fmt.Errorf("%s, request %s", response.Status, response.Header.Get("X-Request-Id"))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered.Add(1)
	l.done[request]++
	if l.longest = max(l.longest, time.Since(began)); err != nil {
		l.failed = append(l.failed, fmt.Sprintf("%s %s for %v: %v", began.Format("15:04:05.000"), request, time.Since(began), err))
	}
}

// more lets the load run for a time, and for at least a tenth of the requests that are due in it.
func (l *siteLoad) more(d time.Duration) {
	began, want := time.Now(), l.answered.Load()+int64(d.Seconds()*loadRate/10)
	Await(l.t, "more requests", smokeTimeout+d, func() error {
		if n := l.answered.Load(); n < want || time.Since(began) < d {
			return fmt.Errorf("%d of %d", n, want)
		}
		return nil
	})
}

// through fails the test if a request fails during an event.
func (l *siteLoad) through(event string, happen func()) {
	l.t.Helper()
	began, before := time.Now(), l.answered.Load()
	happen()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Logf("%s: %d requests in %.1f s, the longest took %d ms", event, l.answered.Load()-before, time.Since(began).Seconds(), l.longest.Milliseconds())
	if len(l.failed) > 0 {
		l.t.Errorf("%s: %d requests failed:\n%s", event, len(l.failed), strings.Join(l.failed[:min(10, len(l.failed))], "\n"))
	}
	l.failed, l.longest = nil, 0
}

// atFullRate is through, and also waits until the requests that were due meanwhile have been answered.
func (l *siteLoad) atFullRate(event string, happen func()) {
	l.t.Helper()
	l.through(event, func() {
		happen()
		Await(l.t, "the load to catch up", smokeTimeout, func() error {
			if late := int64(time.Since(l.began).Seconds()*loadRate) - l.answered.Load(); late > maxUnanswered {
				return fmt.Errorf("%d requests are late: is the machine busy?", late)
			}
			return nil
		})
	})
}

// awaitCertificate returns the serial number that all nodes serve, once it is not the former.
func (l *siteLoad) awaitCertificate(former string) string {
	var serials []string
	Await(l.t, "one certificate on all nodes", smokeTimeout, func() error {
		serials = nil
		for _, n := range l.entries {
			client := http.Client{Transport: siteTransport(n, l.ca.Roots, false), Timeout: smokeTimeout}
			response, err := client.Head("https://" + loadHost)
			if err != nil {
				return err
			}
			response.Body.Close()
			client.CloseIdleConnections()
			serials = append(serials, response.TLS.PeerCertificates[0].SerialNumber.String())
		}
		if serials = slices.Compact(serials); len(serials) > 1 || serials[0] == former {
			return fmt.Errorf("they serve %v", serials)
		}
		return nil
	})
	return serials[0]
}

func (l *siteLoad) drain(node string) {
	deployed(l.t, cli(l.t, l.c.Node(0), "drain", node, "--yes"))
	awaitEntrance(l.t, l.c.NodeNamed(node), http.StatusServiceUnavailable)
	l.more(time.Second / 2)
	deployed(l.t, cli(l.t, l.c.Node(0), "drain", node, "--undo"))
}

func (l *siteLoad) renew() {
	former := l.awaitCertificate("")
	deployed(l.t, cli(l.t, l.c.Node(0), "certificates", "renew", loadHost))
	l.awaitCertificate(former)
}

func (l *siteLoad) withoutAgents(d time.Duration) {
	for _, n := range l.c.Nodes() {
		n.KillAgent()
	}
	l.more(d)
	l.awaitCertificate("") // new clients are served, too
	for _, n := range l.c.Nodes() {
		n.Launch()
	}
	l.c.AwaitMembers(len(l.c.Nodes()))
	l.c.WaitLeader()
	l.more(d / 10)
}

func (l *siteLoad) rolledBack(r Result) {
	if r.Code != ExitRolledBack {
		l.t.Fatalf("the deploy was not rolled back: %v", r.Failure())
	}
}

// TestIngressLosesNoRequest publishes a service with two instances, and one with state, which must stop before its successor starts.
//
//soak:timing
func TestIngressLosesNoRequest(t *testing.T) {
	soak.Only(t)
	c := real(t, 3)
	ca, n := useACME(t, c, loadHost), c.Node(0)
	const update = "  update { steady = \"500ms\" }\n"
	m := Model{
		Services: []Service{{Name: "web", Instances: "2", Extra: update}, {Name: "orders", Exclusive: true, Extra: update}},
		Extra:    fmt.Sprintf("expose = \"cluster\"\ningress %q {\n  service = \"web\"\n  path \"/state\" { service = \"orders\" }\n}\n", loadHost),
	}
	pin := func(web, orders []string) { m.Services[0].Pin, m.Services[1].Pin = web, orders }
	pin([]string{"n1", "n2"}, []string{"n2"})
	deployed(t, n.Deploy(m))
	pin(nil, nil)

	l := loadSite(t, c.Nodes(), ca, "GET /", "POST /", "POST /state")
	l.through("a good deploy", func() { m = m.WithVersion("2"); deployed(t, n.Deploy(m)) })
	l.through("a bad deploy", func() {
		l.rolledBack(n.Deploy(m.Change("web", func(s *Service) { s.Modes, s.Run = []string{"fail"}, "    start_deadline = \"1s\"\n" })))
	})
	l.through("a drain", func() { l.drain("n2") })
	l.through("a renewal", l.renew)
	l.through("without agents", func() { l.withoutAgents(3 * time.Second); l.stop() }) // longer than pooled connections last

	client := http.Client{Transport: siteTransport(n, ca.Roots, false)}
	defer client.CloseIdleConnections()
	response, err := client.Get("https://" + loadHost + "/state")
	succeeded(t, err)
	defer response.Body.Close()
	stored, _ := io.ReadAll(response.Body)
	if got, want := strings.Count(string(stored), "order"), l.done["POST /state"]; got != want {
		t.Errorf("%d orders were sent, and %d are stored", want, got)
	}
}

// TestNobodyNoticesAShutdown shuts down a machine that has one of two instances.
//
//soak:visitors
func TestNobodyNoticesAShutdown(t *testing.T) {
	soak.Only(t)
	c := real(t, 3)
	ca := useACME(t, c, loadHost)
	deployed(t, c.Node(0).Deploy(Model{Services: []Service{{Name: "web", Instances: "2", Pin: []string{"n2", "n3"}}},
		Extra: fmt.Sprintf("ingress %q { service = \"web\" }\n", loadHost)}))
	l := loadSite(t, c.Nodes()[:2], ca, "POST /")
	l.through("a shutdown", func() {
		l.more(time.Second)
		c.Node(2).PowerFails()
		c.Node(2).PowerOff()
		l.more(5 * time.Second)
		l.stop()
	})
}

// TestNobodyNoticesInTheShop is TestIngressLosesNoRequest for examples/shop, with a full minute without agents.
//
//soak:visitors
func TestNobodyNoticesInTheShop(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/bin/gunicorn", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/python3/dist-packages/flask")
	// Beside other clusters, or under the race detector, two cores do not reach the rate of requests.
	c := Start(t, 3, WithAgent(must(t, agentOnce)))
	ca, n, dir := useACME(t, c, loadHost), c.Node(0), t.TempDir()
	succeeded(t, os.CopyFS(dir, os.DirFS("../examples/shop")))
	deploy := func(name string) Result { return n.DeployDir(dir, "--var", "host="+loadHost, "--var", "name="+name) }
	deployed(t, deploy("Tea"))

	l := loadSite(t, c.Nodes(), ca, "GET /", "GET /", "GET /", "POST /order/2")
	l.atFullRate("a good deploy", func() { deployed(t, deploy("Coffee")) })
	os.WriteFile(filepath.Join(dir, "app", "shop.py"), []byte("import missing\n"), 0o644)
	l.atFullRate("a bad deploy", func() { l.rolledBack(deploy("Coffee")) })
	for _, drained := range c.Nodes() {
		l.atFullRate("a drain of "+drained.Name, func() { l.drain(drained.Name) })
	}
	if t.Failed() {
		t.Log(cli(t, n, "logs", "--system", "shop", "web").Stdout)
	}
	l.atFullRate("a renewal", l.renew)
	l.atFullRate("without agents", func() { l.withoutAgents(time.Minute) })
	l.through("the last requests", l.stop)
	if ca.Orders() != 2 {
		t.Errorf("%d orders for a certificate and its renewal", ca.Orders())
	}
}
