//go:build linux

package testcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const monitoringExample = "../examples/monitoring"

// meteredProgram has known loads: 40 MiB, half a second of work, a megabyte at /big. It reports its own processor time.
const meteredProgram = `import os, socket, sys, time
held = b"x" * (int(sys.argv[1]) << 20)
while held and time.process_time() < 0.5: pass
server = socket.socket(fileno=3)
server.setblocking(True)
while True:
    with server.accept()[0] as c:
        try:
            request = c.recv(9999)
            if b"/crash" in request: os._exit(1)
            c.sendall(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n" + (b"x" * 1000000 if b"/big" in request else b"own_cpu_seconds %f\n" % time.process_time()))
        except OSError: pass
`

func meteredService(name string, mebibytes int, more string) string {
	return fmt.Sprintf(`service %q {
  type = "process"
  port "http" {
    listen  = "fds"
    metrics = "/own"
  }
  run { command = ["python3", "-c", %q, "%d"] }
  %s
}
`, name, meteredProgram, mebibytes, more)
}

// monitored is a cluster that the example's Prometheus scrapes from n1. n3 has no HTTPS listener.
type monitored struct {
	*Cluster
	n1     *Node
	status Status
}

func TestPrometheus_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	prometheus, err := exec.LookPath("prometheus")
	if err != nil {
		testkit.Missing(t, "needs prometheus: %v", err)
	}
	c := New(t, 3, WithoutRule(RuleState)) // it ends without a quorum
	m := &monitored{Cluster: c, n1: c.Node(0)}
	c.SetHosts(map[string]netip.Addr{"n1": m.n1.Address()})
	m.n1.Start(WithArgs("--https", ":7443"))
	c.Node(1).Start(WithArgs("--https", ":7443"))
	c.Node(2).Start()
	m.startPrometheus(t, prometheus)
	c.AwaitVoters(3)
	model := meteredService("load", 40, "") + meteredService("nap", 0, `on_demand { idle = "1s" }`) +
		"service \"db\" { type = \"sqlite-database\" }\n" + `distribution { pin = { load = ["n3"], nap = ["n2"], db = ["n1"] } }`
	deployed(t, m.n1.DeployDir(writeModel(t, map[string]string{"services.hcl": model}, nil)))
	m.status = c.AwaitSettled(smokeTimeout, 1)
	deployed(t, cli(t, m.n1, "snapshot", "db"))
	deployed(t, cli(t, m.n1, "recovery-key", t.TempDir()+"/key"))
	deployed(t, cli(t, m.n1, "backup", "remote", "add", "far", "file://"+dataDir+"/far"))
	_, err = m.n1.API().NewRecoveryKey(t.Context()) // unconfirmed, so that the board has a problem to show
	succeeded(t, err)

	t.Run("profiles", m.profiles)
	t.Run("sleep", m.sleep)
	t.Run("promtool", m.promtool)
	t.Run("loads", m.loads)
	t.Run("board", m.board)
	t.Run("rights", m.rights)
	t.Run("no quorum", m.withoutQuorum)
}

func monitoringFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(monitoringExample, name))
	succeeded(t, err)
	return string(b)
}

func (m *monitored) output(t *testing.T, args ...string) string {
	t.Helper()
	r := cli(t, m.n1, args...)
	deployed(t, r)
	return r.Stdout
}

func (m *monitored) startPrometheus(t *testing.T, program string) {
	for name, text := range map[string]string{
		"prometheus.yml": strings.ReplaceAll(monitoringFile(t, "prometheus.yml"), "15s", "1s"),
		"rules.yml":      monitoringFile(t, "rules.yml"),
		"token":          m.output(t, "api-token", "create", "prometheus", "--role", "metrics"),
		"ca.pem":         m.output(t, "ca", "--workers"),
	} {
		succeeded(t, os.MkdirAll(m.n1.DataDir()+"/prometheus", 0o700), os.WriteFile(m.n1.DataDir()+"/prometheus/"+name, []byte(text), 0o600))
	}
	task, err := m.n1.Spawn(nil, program, "--config.file="+dataDir+"/prometheus/prometheus.yml", "--storage.tsdb.path=/tmp/tsdb", "--web.listen-address=127.0.0.1:9090")
	succeeded(t, err)
	t.Cleanup(func() {
		if task.Stop(); t.Failed() {
			t.Log(task.Output())
		}
	})
}

func bodyAt(t *testing.T, via http.RoundTripper, address string) (string, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Transport: via, Timeout: smokeTimeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", resp.Status, b)
	}
	return string(b), err
}

func (m *monitored) get(t *testing.T, address string) (string, error) {
	return bodyAt(t, m.n1.HTTP(0).Transport, address)
}

// await waits until the first result of a query is within bounds.
func (m *monitored) await(t *testing.T, query string, least, most float64) {
	t.Helper()
	value := regexp.MustCompile(`"value":\[[^,]+,"([^"]+)"`)
	Await(t, query, smokeTimeout, func() error {
		answer, err := m.get(t, "http://127.0.0.1:9090/api/v1/query?query="+url.QueryEscape(query))
		if found := value.FindStringSubmatch(answer); found != nil {
			if v, _ := strconv.ParseFloat(found[1], 64); v >= least && v <= most {
				return nil
			}
		}
		return errors.Join(err, errors.New(answer))
	})
}

func (m *monitored) loads(t *testing.T) {
	const cpu = `sum(isonomia_service_cpu_seconds_total{service="load", node="n3"})`
	for range 3 {
		if _, err := m.get(t, urlOf(m.status, "load", "/big")); err != nil {
			t.Fatal(err)
		}
	}
	m.await(t, `sum(up{job="isonomia"})`, 3, 3)
	m.await(t, `sum(isonomia_cluster_instances_ready)`, 3, 3)
	m.await(t, cpu+` / sum(own_cpu_seconds{system="default", service="load", node="n3"})`, 0.9, 1.3)
	m.await(t, `isonomia_service_memory_bytes{service="load"}`, 40<<20, 56<<20)
	m.await(t, `isonomia_service_sent_bytes_total{service="load"}`, 3e6, 3.1e6)
	m.await(t, `sum(isonomia_service_restarts_total)`, 0, 0)
	_, _ = m.get(t, urlOf(m.status, "load", "/crash"))
	m.await(t, `sum(isonomia_service_restarts_total)`, 1, 1)
	m.await(t, cpu, 1, 5)
	Await(t, "a point of the history", smokeTimeout, func() error {
		h, err := m.n1.API().ServiceUsageHistory(t.Context(), "", "load")
		if len(h.Series) == 1 && h.Series[0].Node == "n3" && slices.ContainsFunc(h.Series[0].Memory, func(v *float64) bool { return v != nil && *v > 40<<20 }) {
			return nil
		}
		return errors.Join(err, fmt.Errorf("%d series, missing %v", len(h.Series), h.Missing))
	})
}

// sleep scrapes a service without a pause, at the target that discovery gave while it was awake.
func (m *monitored) sleep(t *testing.T) {
	discover := func() (string, error) {
		var groups []api.TargetGroup
		answer, _ := bodyAt(t, m.n1.API(), "http://node/v1/discovery/services?agents=1")
		err := json.Unmarshal([]byte(answer), &groups)
		for _, g := range groups {
			if g.Labels["service"] == "nap" {
				return "http://node/metrics?node=n2&instance=" + g.Labels["__param_instance"], nil
			}
		}
		return "", err
	}
	var target string
	Await(t, "a target that answers", smokeTimeout, func() error {
		_, _ = m.get(t, urlOf(m.status, "nap", "/")) // wakes it
		target, _ = discover()
		_, err := bodyAt(t, m.n1.API(), target)
		return err
	})
	Await(t, "sleep in spite of scrapes", smokeTimeout, func() error {
		_, refused := bodyAt(t, m.n1.API(), target)
		still, err := discover()
		if refused == nil || still != "" {
			return fmt.Errorf("it answers, or is still at %q", still)
		}
		return err
	})
}

func (m *monitored) promtool(t *testing.T) {
	metrics, err := bodyAt(t, m.n1.API(), "http://node/metrics?node=n3&cluster=1")
	if err != nil || !strings.Contains(metrics, "isonomia_cluster_info") {
		t.Fatal(err, metrics)
	}
	for _, args := range [][]string{{"check", "metrics"}, {"test", "rules", monitoringExample + "/rules_test.yml"}} {
		cmd := exec.CommandContext(t.Context(), "promtool", args...)
		cmd.Stdin = strings.NewReader(metrics)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", args, err, out)
		}
	}
}

// board wants data from every query.
func (m *monitored) board(t *testing.T) {
	queries := regexp.MustCompile(`"expr": (".*")`).FindAllStringSubmatch(monitoringFile(t, "grafana.json"), -1)
	if len(queries) == 0 {
		t.Fatal("the board has no queries")
	}
	for _, quoted := range queries {
		query, _ := strconv.Unquote(quoted[1])
		m.await(t, strings.NewReplacer("$system", ".+", "$__rate_interval", "1m").Replace(query), 0, math.MaxFloat64)
	}
}

func (m *monitored) rights(t *testing.T) {
	token := strings.TrimSpace(m.output(t, "api-token", "create", "guest", "--role", "deployer", "--system", "other"))
	for path, want := range map[string]string{"/metrics?node=n3&cluster=1": "isonomia_cluster_node_up", "/v1/usage": `"instances":[]`, "/v1/discovery/services": "[]",
		"/v1/usage/report": `"work":"service"`, "/v1/usage/report?system=default": `"work":"isonomia"`, "/v1/usage/report?service=load": api.CodeDenied,
		"/metrics?node=n3&instance=default/load:http@n3": api.CodeNotFound,
		"/v1/usage/history?node=n3":                      `"times"`, "/v1/usage/history?service=load": api.CodeDenied, "/v1/profile?kind=heap&system=other": api.CodeDenied} {
		r := m.n1.Exec(t.Context(), "/usr/bin/curl", "-sS", "--cacert", dataDir+"/prometheus/ca.pem", "--oauth2-bearer", token, "https://n1:7443"+path)
		if !strings.Contains(r.Stdout, want) || strings.Contains(r.Stdout, `"load"`) {
			t.Errorf("%s: %+v", path, r)
		}
	}
}

func (m *monitored) profiles(t *testing.T) {
	for kind, want := range map[string]string{"cpu": "nanoseconds", "goroutine": "usage.(*Meter).Run"} {
		file := filepath.Join(t.TempDir(), kind)
		m.output(t, "profile", kind, "--on", "n3", "--seconds", "1", "-o", file)
		if out, err := exec.CommandContext(t.Context(), "zcat", file).Output(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("the %s profile lacks %s: %v", kind, want, err)
		}
	}
}

func (m *monitored) withoutQuorum(t *testing.T) {
	m.Node(1).PowerOff()
	m.Node(2).PowerOff()
	says(t, cli(t, m.n1, "top"), 0, "n2 is not measured", "n3 is not measured")
	says(t, cli(t, m.n1, "top", "--since", "1h"), 0, "the usage samples of n2 are missing", "Isonomia")
	Await(t, "metrics without a quorum", smokeTimeout, func() error {
		metrics, err := bodyAt(t, m.n1.API(), "http://node/metrics")
		if !strings.Contains(metrics, `code="no_quorum"`) {
			return errors.Join(err, errors.New("no such problem"))
		}
		return nil
	})
}
