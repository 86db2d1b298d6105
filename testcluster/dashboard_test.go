package testcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	dashboardDir    = "../node/dashboard"
	dashboardMarkup = "<img id=injected src=x>"
	dashboardListen = ":7443"
	dashboardHTTPS  = "127.0.0.1" + dashboardListen
	dashboardGate   = binDir + "/gate"
)

const dashboardModel = `
ingress "old.test" {
  tls      = "off"
  redirect = "https://new.test"
}
service "notes" {
  type = "process"
  run { command = ["sleep", "1000000"] }
  state {}
}
service "web" {
  type        = "process"
  description = "` + dashboardMarkup + `"
  resources { memory = "64MB" }
  run { command = ["sleep", "1000000"] }
}
service "talker" {
  type       = "process"
  depends_on = ["notes"]
  run {
    command = ["sh", "-c", "echo '` + dashboardMarkup + `' > $SPEECH; exec tail -f $SPEECH"]
    env     = { SPEECH = "${self.state}/speech" }
  }
}
`

// The service late is not ready until the test opens the gate.
const dashboardLate = `
service "late" {
  type = "process"
  run {
    command        = ["sleep", "1000000"]
    start_deadline = "10m"
  }
  health { command = ["test", "-e", "` + dashboardGate + `"] }
}`

const dashboardFailing = `
service "broken" {
  type = "job"
  run { command = ["sh", "-c", "echo last words; exit 3"] }
}`

// TestDashboard_Long prepares a cluster for the steps in node/dashboard/test/dashboard.js.
func TestDashboard_Long(t *testing.T) {
	b := newBrowser(t)
	endsWithoutQuorum := WithoutRule(RuleState)
	c := real(t, 3, endsWithoutQuorum, WithAgentArgs("--https", dashboardListen, "--attribute", "rack="+dashboardMarkup))
	n := c.Node(0)
	c.AwaitVoters(3)
	model := func(text string) string { return writeModel(t, map[string]string{"services.hcl": text}, nil) }
	deployed(t, n.DeployDir(model(dashboardModel)))
	awaitSite(t, n, "http://old.test/"+strings.Repeat("long", 50), "308")
	drillRemote(t, n)
	deployed(t, cli(t, n, "drill", "notes"))
	deployed(t, cli(t, n, "alerts", "silence", "--on", "n3", "--for", "1h", "--why", dashboardMarkup))
	var large strings.Builder
	for i := range 60 {
		fmt.Fprintf(&large, "service \"s%d\" {\ntype = \"echo\"\ngroup = %q\n}\n", i, []string{"even", "odd"}[i%2])
	}

	// As behind a load balancer: the page talks to the leader, and after its death to a survivor.
	var serving atomic.Pointer[Node]
	serving.Store(c.WaitLeader())
	b.verbs = map[string]func() string{
		"await-settled": func() string { return c.AwaitSettled(smokeTimeout, 0).Outcome },
		"open-gate":     func() string { return c.AddProgram("/bin/true", "gate") },
		"kill-leader": func() string {
			leader := c.WaitLeader()
			leader.KillAgent()
			serving.Store(c.Up()[0])
			return leader.Name
		},
	}
	t.Logf("%s", b.run(n, "test/dashboard.js", "HTTPS=https://"+forwardInto(t, serving.Load, dashboardHTTPS), "MARKUP="+dashboardMarkup,
		"NEXT_MODEL="+model(dashboardModel+dashboardLate), "FAILING_MODEL="+model(dashboardModel+dashboardFailing), "LARGE_MODEL="+model(large.String())))
}

// BenchmarkDashboard measures, with 1,000 running processes and an empty browser cache, the time until the first screen,
// from a generation's acceptance until it is shown, and until the graph is drawn.
func BenchmarkDashboard(b *testing.B) {
	page := newBrowser(b)
	c := Start(b, 3, WithoutInvariants())
	var model bytes.Buffer
	for i := range 1000 {
		fmt.Fprintf(&model, "service \"s%d\" {\ntype = \"process\"\nrun { command = [\"sleep\", \"1000000\"] }\n", i)
		if i >= 100 {
			fmt.Fprintf(&model, "depends_on = [\"s%d\"]\n", i/10)
		}
		model.WriteString("}\n")
	}
	succeeded(b, c.Node(0).Deploy(Model{Extra: model.String()}).Failure())
	var times map[string]float64
	succeeded(b, json.Unmarshal(page.run(c.Node(1), "test/benchmark.js"), &times))
	for unit, value := range times {
		b.ReportMetric(value, unit)
	}
	b.ReportMetric(0, "ns/op")
}

// browser runs a script that drives Chromium, and does to the cluster what the script asks for.
type browser struct {
	t        testing.TB
	chromium string
	verbs    map[string]func() string // any other request is a command of isonomia
}

func newBrowser(t testing.TB) *browser {
	t.Helper()
	Require(t)
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		testkit.Missing(t, "no chromium (make test-long)")
	}
	_, noNode := exec.LookPath("node")
	if _, err := os.Stat(dashboardDir + "/node_modules/playwright-core"); err != nil || noNode != nil {
		testkit.Missing(t, "no Node.js with playwright-core (make dashboard-tools)")
	}
	return &browser{t: t, chromium: chromium}
}

// run returns the script's output. The dashboard is served by isonomia ui on n.
func (b *browser) run(n *Node, script string, env ...string) []byte {
	b.t.Helper()
	control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { b.obey(n, w, r) }))
	defer control.Close()
	cmd := exec.CommandContext(b.t.Context(), "node", script)
	cmd.Dir = dashboardDir
	cmd.Env = append(append(os.Environ(), env...), "CHROMIUM="+b.chromium, "CLUSTER="+control.URL, "DASHBOARD="+b.serve(n))
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

func (b *browser) obey(n *Node, w http.ResponseWriter, r *http.Request) {
	var words []string
	if err := json.NewDecoder(r.Body).Decode(&words); err != nil || len(words) == 0 {
		http.Error(w, "want a list of words", http.StatusBadRequest)
		return
	}
	if verb := b.verbs[words[0]]; verb != nil {
		fmt.Fprint(w, verb())
		return
	}
	result := n.CLI(r.Context(), words...)
	if err := result.Failure(); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprint(w, result.Stdout)
}

// serve starts isonomia ui, and returns its URL as this machine reaches it.
func (b *browser) serve(n *Node) string {
	b.t.Helper()
	ui, err := n.Spawn(nil, binDir+"/isonomia", "ui", "--node", dataDir+"/api.sock")
	succeeded(b.t, err)
	b.t.Cleanup(ui.Stop)
	var url []string
	Await(b.t, "the dashboard's URL", smokeTimeout, func() error {
		if url = regexp.MustCompile(`http://([^/]+)(\S+)\n`).FindStringSubmatch(ui.Output()); url == nil {
			return fmt.Errorf("it printed %q", ui.Output())
		}
		return nil
	})
	return "http://" + forwardInto(b.t, func() *Node { return n }, url[1]) + url[2]
}

// forwardInto returns an address on this machine's loopback that leads to an address inside a node, as ssh -L would.
func forwardInto(t testing.TB, node func() *Node, address string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	succeeded(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go pipeInto(t.Context(), conn, node(), address)
		}
	}()
	return l.Addr().String()
}

func pipeInto(ctx context.Context, outer net.Conn, n *Node, address string) {
	defer outer.Close()
	inner, err := n.DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer inner.Close()
		_, _ = io.Copy(inner, outer)
	}()
	_, _ = io.Copy(outer, inner)
}
