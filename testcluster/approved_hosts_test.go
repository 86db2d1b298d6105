package testcluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
)

// approvingProgram approves the hosts customer-*, and counts the questions. Like Django, it insists on its own host and on HTTPS.
const approvingProgram = `#!/usr/bin/python3
import http.server, itertools, sys
questions = itertools.count()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status, body = 200, "site of " + self.headers["Host"]
        if self.path.startswith("/check?domain="):
            next(questions)
            status = 200 if self.path.startswith("/check?domain=customer-") else 404
            if sys.argv[2:] != ["lenient"] and (self.headers["Host"], self.headers["X-Forwarded-Proto"]) != ("app.example.org", "https"):
                status = 400
        elif self.path == "/questions":
            body = str(next(questions))
        self.send_response(status); self.end_headers(); self.wfile.write(body.encode())
    def log_message(self, *args): pass
class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256
    def server_bind(self): self.socket.bind(self.server_address)
Server(("", int(sys.argv[1])), Handler).serve_forever()
`

const (
	approvingHost  = "app.example.org"
	approvingModel = `
service "web" {
  type    = "process"
  package = "./app"
  port "http" { expose = "cluster" }
  run { command = ["./web", self.port.http] }
}
ingress "app.example.org" {
  service       = "web"
  approve_hosts = "/check"
  nodes         = [%s]
  path "/check" { allow = ["192.0.2.1"] }
}
distribution { pin = { web = [%q] } }`
)

// customerHost gives each customer a registered domain of its own, because one domain gets only a few certificates a week.
func customerHost(i int) string { return fmt.Sprintf("customer-%d.example", i) }

// customers visit the nodes of a cluster whose application approves their hosts.
type customers struct {
	c  *Cluster
	ca *acmetest.CA
}

// startCustomers deploys the application on home, and publishes it on the given nodes. DNS leads the first count customers to those nodes.
func startCustomers(t testing.TB, c *Cluster, count int, home *Node, nodes ...*Node) customers {
	t.Helper()
	v := customers{c, useACME(t, c)}
	var names []string
	for _, n := range nodes {
		names = append(names, strconv.Quote(n.Name))
	}
	v.lead(approvingHost, nodes...)
	for i := range count {
		v.lead(customerHost(i), nodes...)
	}
	dir := t.TempDir()
	testkit.Check(t, errors.Join(os.Mkdir(dir+"/app", 0o755), os.WriteFile(dir+"/app/web", []byte(approvingProgram), 0o755),
		os.WriteFile(dir+"/services.hcl", fmt.Appendf(nil, approvingModel, strings.Join(names, ", "), home.Name), 0o644)))
	testkit.Check(t, home.DeployDir(dir).Failure())
	v.awaitServed(t, approvingHost, nodes...)
	return v
}

func (v customers) lead(host string, nodes ...*Node) {
	var addresses []netip.Addr
	for _, n := range nodes {
		addresses = append(addresses, n.Address())
	}
	v.ca.SetHost(host, addresses...)
}

// get requests a URL at a node, on a new connection.
func (v customers) get(ctx context.Context, n *Node, url string) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, smokeTimeout)
	defer cancel()
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: v.ca.Roots},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return v.dial(ctx, n, network, net.JoinHostPort(n.Address().String(), port), strings.HasPrefix(address, "stranger-"))
		}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), err
}

// dial gives strangers another address than customers: they connect from the node itself, and customers from the bridge.
func (v customers) dial(ctx context.Context, n *Node, network, address string, isStranger bool) (conn net.Conn, err error) {
	if isStranger {
		return n.DialContext(ctx, network, address)
	}
	err = inside(v.c.network.sw.pid, []space{spaceNet}, func() error { conn, err = new(net.Dialer).DialContext(ctx, network, address); return err })
	return conn, err
}

// visit fetches the page of a host from all the nodes at once.
func (v customers) visit(ctx context.Context, host string, nodes ...*Node) error {
	var visits errgroup.Group
	for _, n := range nodes {
		visits.Go(func() error {
			if status, body, err := v.get(ctx, n, "https://"+host); body != "site of "+host {
				return fmt.Errorf("%s at %s: %d %q: %w", host, n.Name, status, body, err)
			}
			return nil
		})
	}
	return visits.Wait()
}

func (v customers) awaitServed(t testing.TB, host string, nodes ...*Node) {
	t.Helper()
	Await(t, host, 2*smokeTimeout, func() error { return v.visit(t.Context(), host, nodes...) })
}

// TestApprovedHosts_Long gives 200 customers their certificates while strangers try 10,000 names, and then takes hosts, the leader and the application away.
func TestApprovedHosts_Long(t *testing.T) {
	const approved, unapproved = 200, 10_000
	needs(t, "/usr/bin/python3")
	c := real(t, 3)
	c.AwaitVoters(3)
	leader, nodes, ctx := c.WaitLeader(), c.Nodes(), t.Context()
	home := nodes[(slices.Index(nodes, leader)+1)%len(nodes)]
	v := startCustomers(t, c, approved, home, nodes...)
	wantOrders := func(when string, want int) {
		t.Helper()
		if got := v.ca.Orders() - 1; got != want { // one is for the application's own host
			t.Fatalf("%s: %d orders, want %d", when, got, want)
		}
	}

	var strangers, visitors errgroup.Group
	began := time.Now()
	for _, n := range nodes {
		strangers.Go(func() error {
			for i := slices.Index(nodes, n); i < unapproved; i += len(nodes) {
				url := fmt.Sprintf("%s://stranger-%d.example.net", []string{"https", "http"}[i%2], i)
				if status, _, err := v.get(ctx, n, url); status != http.StatusNotFound && !strings.Contains(fmt.Sprint(err), "unrecognized name") {
					return fmt.Errorf("%s: status %d: %w", url, status, err)
				}
			}
			return nil
		})
	}
	visitors.SetLimit(16)
	for i := range approved {
		visitors.Go(func() error { return v.visit(ctx, customerHost(i), nodes...) })
	}
	succeeded(t, visitors.Wait())
	t.Logf("%d first visits took %v", approved, time.Since(began))
	succeeded(t, strangers.Wait())
	wantOrders("after first visits at three nodes at once", approved)
	_, body, _ := v.get(ctx, home, "https://"+approvingHost+"/questions")
	t.Logf("%s questions in %v", body, time.Since(began))
	if questions, err := strconv.Atoi(body); err != nil || questions > 2*approved*len(nodes) {
		t.Errorf("the application got %q questions", body)
	}
	says(t, cli(t, home, "ingress"), 0, "Hosts approved by /check: 200")
	metrics, err := bodyAt(t, c.WaitLeader().API(), "http://node/metrics?cluster=1")
	succeeded(t, err)
	shown := fmt.Sprintf("%s%s%s", cli(t, home, "status").Stdout, cli(t, home, "events").Stdout, metrics)
	if strings.Contains(shown, "customer-") || strings.Contains(shown, "stranger-") || !strings.Contains(shown, `isonomia_cluster_approved_hosts{system="default"} 200`) {
		t.Errorf("status, events and metrics should only count the hosts:\n%s", shown)
	}

	// A host that another system names is that system's, also while the system is down.
	const theirs = "customer-theirs.example.net"
	other := writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(`service "idle" {
  type = "process"
  run { command = ["sleep", "1000000"] }
}
ingress %q {
  hosts    = [%q]
  tls      = "off"
  redirect = "https://elsewhere.test"
}`, theirs, customerHost(0))}, nil)
	v.lead(theirs, nodes...)
	says(t, home.DeployDir(other, "--system", "other"), ExitDone, "which has approved that host")
	says(t, cli(t, home, "undeploy", "--system", "other", "--yes"), ExitDone)
	for i, host := range []string{theirs, customerHost(0)} {
		Await(t, "the refusal of "+host, smokeTimeout, func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if v.visit(ctx, host, nodes[i]) == nil {
				t.Fatalf("%s was captured", host)
			}
			if events := cli(t, nodes[i], "events").Stdout; !strings.Contains(events, host+" is not served, because another ingress") {
				return errors.New(events)
			}
			return nil
		})
	}
	wantOrders("after visits to another system's hosts", approved)

	// The leader dies when the CA has the order, and nobody knows its URL.
	const late = "customer-late.example.net"
	survivors := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n == leader })
	v.lead(late, survivors...)
	var ordered atomic.Bool
	v.ca.Intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if r.URL.Path != acmetest.PathNewOrder || ordered.Load() {
			pebble.ServeHTTP(w, r)
			return
		}
		pebble.ServeHTTP(httptest.NewRecorder(), r)
		ordered.Store(true)
		<-ctx.Done()
	})
	Await(t, "an order after a visit by plain HTTP", smokeTimeout, func() error {
		if status, _, err := v.get(ctx, home, "http://"+late); status != http.StatusPermanentRedirect || !ordered.Load() {
			return fmt.Errorf("status %d: %w", status, err)
		}
		return nil
	})
	ordering := c.WaitLeader()
	if ordering.PowerOff(); ordering != leader { // the load has caused an election
		ordering.PowerOn()
	}
	v.awaitServed(t, late, survivors...)
	wantOrders("after the leader's death", approved+1)

	says(t, cli(t, home, "stop", "web"), ExitDone)
	for _, n := range survivors {
		if status, _, err := v.get(ctx, n, "https://"+customerHost(1)); status != http.StatusServiceUnavailable {
			t.Errorf("without the application, %s answers %d: %v", n.Name, status, err)
		}
	}
}

const onDemandCaddy = `{
  admin off
  persist_config off
  ocsp_stapling off
  cert_issuer acme {
    dir %s
    trusted_roots %s/pebble.pem
    disable_tlsalpn_challenge
  }
  on_demand_tls {
    ask http://127.0.0.1:8000/check
  }
}
https:// {
  tls {
    on_demand
  }
  reverse_proxy 127.0.0.1:8000
}
`

// BenchmarkFirstVisit measures the first request for a customer's host, which includes the order at pebble: at one of two nodes, and at Caddy on a third.
func BenchmarkFirstVisit(b *testing.B) {
	const visits = 15
	Require(b)
	caddy, err := exec.LookPath("caddy")
	if err != nil {
		testkit.Missing(b, "%v (make bench)", err)
	}
	c := Start(b, 3, WithoutInvariants())
	c.AwaitVoters(3)
	n, beside := c.Node(1), c.Node(2)
	v := startCustomers(b, c, visits, n, c.Node(0), n)
	config := fmt.Sprintf(onDemandCaddy, v.ca.Directory, etcDir)
	testkit.Check(b, errors.Join(beside.WriteEtc("pebble.pem", v.ca.DirectoryRoot), beside.WriteEtc("Caddyfile", config)))
	for _, command := range [][]string{{"/usr/bin/python3", "-c", approvingProgram, "8000", "lenient"}, {c.AddProgram(caddy, "caddy"), "run", "--config", etcDir + "/Caddyfile"}} {
		task, err := beside.Spawn([]string{"HOME=/tmp"}, command[0], command[1:]...)
		testkit.Check(b, err)
		b.Cleanup(func() { task.Stop() })
	}
	v.lead(customerHost(-1), beside)
	v.awaitServed(b, customerHost(-1), beside) // this registers Caddy's account
	m := medians{}
	for i := range visits {
		v.lead(customerHost(visits+i), beside)
		for name, visit := range map[string]func() error{
			"ours-ms":  func() error { return v.visit(b.Context(), customerHost(i), n) },
			"caddy-ms": func() error { return v.visit(b.Context(), customerHost(visits+i), beside) },
		} {
			began := time.Now()
			testkit.Check(b, visit())
			m.add(name, float64(time.Since(began).Milliseconds()))
		}
	}
	m.report(b)
}
