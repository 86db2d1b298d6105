package testcluster

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	haproxyDefaults = "global\n maxconn 1000\ndefaults\n mode http\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n"
	benchPage       = haproxyDefaults + "frontend page\n bind :8000\n http-request return content-type text/plain string %s\n"
	benchHaproxy    = haproxyDefaults + "listen site\n bind :8445 ssl crt /tmp/site.pem alpn h2,http/1.1\n option forwardfor\n server page 10.20.0.1:8000\n"
	benchCaddy      = `{
  admin off
  auto_https off
  ocsp_stapling off
  persist_config off
}
https://shop.example.org:%d {
  tls /tmp/site.pem /tmp/site.pem
  reverse_proxy 10.20.0.1:8000 {
    transport http {
      keepalive_idle_conns_per_host 128
    }
  }
  %s
}
`
	benchSite = `service "page" {
  type    = "process"
  package = "."
  port "http" {
    assign = 8000
    listen = "service"
  }
  run { command = ["/usr/sbin/haproxy", "-f", "page.cfg"] }
}
ingress "shop.example.org" {
  service = "page"
  tls     = "local"
}
`
)

// frontServer is a reverse proxy on a node. One of its arguments is mark.
type frontServer struct {
	name, mark string
	port       int
}

// BenchmarkIngress compares the proxy with Caddy and haproxy. Each serves a page of 1 KiB from one upstream with HTTPS, 64 requests at a time.
func BenchmarkIngress(b *testing.B) {
	n, servers := startFrontServers(b)
	m := medians{}
	for range 3 {
		for _, s := range servers {
			for protocol, args := range map[string][]string{"h1": {"--h1", "-c64"}, "h2": {"-c8", "-m8"}} {
				const seconds = 2
				_, _, before := procCost(n, s.pid(b, n))
				requests := s.load(b, n, n, "/", append(args, "-D", fmt.Sprint(seconds)))
				own, mapped, after := procCost(n, s.pid(b, n))
				m.add(s.name+"-"+protocol+"-req/s", requests/seconds)
				m.add(s.name+"-"+protocol+"-cpu-µs/req", float64((after-before).Microseconds())/requests)
				m.add(s.name+"-private-MB", float64(own)*1024/1e6)
				m.add(s.name+"-MB", float64(own+mapped)*1024/1e6)
			}
		}
	}
	for _, protocol := range []string{"h1", "h2"} {
		for _, other := range servers[1:] {
			m.add(protocol+"-ours/"+other.name, m.of("ours-"+protocol+"-req/s")/m.of(other.name+"-"+protocol+"-req/s"))
		}
	}
	m.report(b)
}

// BenchmarkIdleClients measures the resident memory with 10,000 HTTPS connections that have each had one request.
func BenchmarkIdleClients(b *testing.B) {
	for _, protocol := range []string{"h1", "h2"} {
		for server, name := range []string{"ours", "caddy"} {
			b.Run(name+"-"+protocol, func(b *testing.B) {
				n, servers := startFrontServers(b)
				s := servers[server]
				clients := make([]*http.Transport, 10_000)
				for i := range clients {
					var err error
					if clients[i], err = s.visit(n, "/", protocol == "h2"); err != nil {
						b.Fatal(err)
					}
				}
				own, mapped, _ := procCost(n, s.pid(b, n))
				b.ReportMetric(float64(own+mapped)*1024/1e6, "MB")
				b.ReportMetric(float64(own)*1024/1e6, "private-MB")
				if open := strings.Count(n.Exec(b.Context(), "/bin/ls", fmt.Sprintf("/proc/%d/fd", s.pid(b, n))).Stdout, "\n"); open < len(clients) {
					b.Errorf("%s has kept only %d connections", s.name, open)
				}
				for _, client := range clients {
					client.CloseIdleConnections()
				}
			})
		}
	}
}

func startFrontServers(b *testing.B) (*Node, []frontServer) {
	Require(b)
	var caddy string
	for _, program := range []string{"/usr/bin/h2load", "/usr/bin/openssl", "/usr/sbin/haproxy", "caddy"} {
		var err error
		if caddy, err = exec.LookPath(program); err != nil {
			testkit.Missing(b, "%v (make bench)", err)
		}
	}
	check := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	c, dir := Start(b, 1, WithoutInvariants()), b.TempDir()
	n, caddy := c.Node(0), c.AddProgram(caddy, "caddy")
	check(os.WriteFile(filepath.Join(dir, "page.cfg"), fmt.Appendf(nil, benchPage, strings.Repeat("x", 1024)), 0o644))
	check(os.WriteFile(filepath.Join(dir, "services.hcl"), []byte(benchSite), 0o644))
	check(n.DeployDir(dir).Failure())
	check(n.Exec(b.Context(), "/usr/bin/openssl", "req", "-x509", "-config", "/dev/null", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN="+loadHost, "-addext", "subjectAltName=DNS:"+loadHost, "-keyout", "/tmp/site.pem", "-out", "/tmp/site.pem").Failure())

	servers := []frontServer{{"ours", "proxy", 443}}
	run := func(name string, port int, config, program string, args ...string) {
		check(n.WriteEtc(name+".cfg", config))
		s := frontServer{name, filepath.Join(etcDir, name+".cfg"), port}
		task, err := n.Spawn([]string{"HOME=/tmp"}, program, append(args, s.mark)...)
		check(err)
		b.Cleanup(func() {
			if task.Stop(); b.Failed() {
				b.Log(task.Output())
			}
		})
		servers = append(servers, s)
	}
	const logged = "log {\n output file /tmp/caddy.log {\n roll_size 16MiB\n roll_keep 1\n roll_uncompressed\n }\n }"
	run("caddy", 8443, fmt.Sprintf(benchCaddy, 8443, logged), caddy, "run", "--adapter", "caddyfile", "--config")
	run("caddy-no-log", 8444, fmt.Sprintf(benchCaddy, 8444, ""), caddy, "run", "--adapter", "caddyfile", "--config")
	run("haproxy", 8445, benchHaproxy, "/usr/sbin/haproxy", "-f")
	for _, s := range servers {
		Await(b, s.name, ReadyTimeout, func() error {
			client, err := s.visit(n, "/", false)
			client.CloseIdleConnections()
			return err
		})
	}
	return n, servers
}

// visit fetches a page of 1 KiB, and keeps the connection.
func (s frontServer) visit(n *Node, path string, http2 bool) (*http.Transport, error) {
	client := siteTransport(n, nil, http2)
	client.TLSClientConfig.InsecureSkipVerify = true
	response, err := (&http.Client{Transport: client}).Get(fmt.Sprintf("https://%s:%d%s", loadHost, s.port, path))
	if err != nil {
		return client, err
	}
	defer response.Body.Close()
	if size, _ := io.Copy(io.Discard, response.Body); size != 1024 {
		return client, fmt.Errorf("%s with %d bytes", response.Status, size)
	}
	return client, nil
}

func (s frontServer) pid(b *testing.B, n *Node) int {
	world, err := n.World()
	i := slices.IndexFunc(world.Processes, func(p Process) bool { return slices.Contains(p.Args, s.mark) })
	if i < 0 {
		b.Fatalf("no process of %s: %v", s.name, err)
	}
	return world.Processes[i].PID
}

// load runs h2load, and returns how many requests were answered.
func (s frontServer) load(b *testing.B, client, server *Node, path string, args []string) float64 {
	r := client.Exec(b.Context(), "/usr/bin/h2load", append(args, fmt.Sprintf("--connect-to=%s:%d", server.Address(), s.port), fmt.Sprintf("https://%s:%d%s", loadHost, s.port, path))...)
	found := regexp.MustCompile(`([1-9]\d*) succeeded, 0 failed`).FindStringSubmatch(r.Stdout)
	if found == nil {
		b.Fatalf("%s: %s%s", s.name, r.Stdout, r.Stderr)
	}
	requests, _ := strconv.ParseFloat(found[1], 64)
	return requests
}
