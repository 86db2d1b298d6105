//go:build linux && amd64

package testcluster

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	// fewWorkers answers 40 requests a second with four workers, whether or not their clients are still there. /hang gets no answer.
	fewWorkers = `#!/usr/bin/python3
import contextlib, resource, socket, threading, time
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
listener, hung = socket.create_server(("", 8000), backlog=4096), []
def work():
    while True:
        with contextlib.suppress(OSError):
            c = listener.accept()[0]
            if b"/hang" in c.recv(4096):
                hung.append(c)
                continue
            time.sleep(0.1)
            c.send(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
            c.close()
for _ in range(4): threading.Thread(target=work).start()
`
	fewWorkersRate = 40
	fewWorkersSite = `service "web" {
  type    = "process"
  package = "."
  port "http" {
    assign = 8000
    listen = "service"
  }
  run { command = ["./server"] }
}
ingress "shop.example.org" {
  service      = "web"
  tls          = "off"
  max_requests = %d
}
`
	queueingHaproxy = "global\n maxconn 6000\ndefaults\n mode http\n option abortonclose\n timeout queue 5s\n timeout connect 1m\n" +
		" timeout client 1m\n timeout server 1m\nlisten site\n bind :8080\n server web 10.20.0.1:8000 maxconn %d\n"
)

// BenchmarkSpike sends three times what a program manages for 20 s, and then half of it. Visitors wait for 10 s.
func BenchmarkSpike(b *testing.B) {
	n, servers := startFewWorkers(b, 8)
	for _, s := range servers {
		var visitors sync.WaitGroup
		var during, between, after arrivals
		during.arrive(&visitors, n, s, 3*fewWorkersRate, 20*time.Second)
		between.arrive(&visitors, n, s, fewWorkersRate/2, 2*time.Second)
		after.arrive(&visitors, n, s, fewWorkersRate/2, 8*time.Second)
		visitors.Wait()
		during.report(b, s.name+"-spike")
		after.report(b, s.name+"-after")
		b.ReportMetric(float64(during.served.Load()+between.served.Load()+after.served.Load()), s.name+"-served")
	}
}

// BenchmarkHungSite measures the most private memory while 5,000 visitors come to a site that never answers, and stay.
func BenchmarkHungSite(b *testing.B) {
	for server, name := range []string{"ours", "haproxy"} {
		b.Run(name, func(b *testing.B) {
			n, servers := startFewWorkers(b, 0)
			s, most := servers[server], 0
			pid := s.pid(b, n)
			for range 100 {
				for range 50 {
					c, err := n.DialContext(b.Context(), "tcp", fmt.Sprintf("%s:%d", n.Address(), s.port))
					succeeded(b, err)
					defer c.Close()
					io.WriteString(c, "GET /hang HTTP/1.1\r\nHost: "+loadHost+"\r\n\r\n")
				}
				own, _, _ := procCost(n, pid)
				most = max(most, own)
			}
			if s.pid(b, n) != pid {
				b.Errorf("%s has died", name)
			}
			b.ReportMetric(float64(most)*1024/1e6, "private-MB")
		})
	}
}

// startFewWorkers puts the ingress and haproxy before one program, on a machine with 512 MiB.
func startFewWorkers(b *testing.B, maxRequests int) (*Node, []frontServer) {
	Require(b)
	if _, err := os.Stat("/usr/sbin/haproxy"); err != nil {
		testkit.Missing(b, "%v (make bench)", err)
	}
	n, dir := Start(b, 1, WithoutInvariants()).Node(0), b.TempDir()
	limitMemory(b, n, 512<<20)
	succeeded(b, os.WriteFile(filepath.Join(dir, "server"), []byte(fewWorkers), 0o755))
	succeeded(b, os.WriteFile(filepath.Join(dir, "services.hcl"), fmt.Appendf(nil, fewWorkersSite, maxRequests), 0o644))
	succeeded(b, n.DeployDir(dir).Failure())
	succeeded(b, n.WriteEtc("haproxy.cfg", fmt.Sprintf(queueingHaproxy, maxRequests)))
	haproxy := frontServer{"haproxy", filepath.Join(etcDir, "haproxy.cfg"), 8080}
	task, err := n.Spawn(nil, "/usr/sbin/haproxy", "-f", haproxy.mark)
	succeeded(b, err)
	b.Cleanup(func() { task.Stop() })
	servers := []frontServer{{"ours", "proxy", 80}, haproxy}
	for _, s := range servers {
		Await(b, s.name, ReadyTimeout, func() error { return s.visitOnce(n) })
	}
	return n, servers
}

func (s frontServer) visitOnce(n *Node) error {
	client := http.Client{Transport: siteTransport(n, nil, false), Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()
	response, err := client.Get(fmt.Sprintf("http://%s:%d", loadHost, s.port))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("got %s", response.Status)
	}
	return nil
}

// arrivals counts visitors who come at a fixed rate, whether or not the earlier ones have their answer.
type arrivals struct {
	came           int
	served, waited atomic.Int64
}

func (c *arrivals) arrive(visitors *sync.WaitGroup, n *Node, s frontServer, rate int, lasts time.Duration) {
	began, gap := time.Now(), time.Second/time.Duration(rate)
	c.came = int(lasts / gap)
	for i := range c.came {
		due := began.Add(time.Duration(i+1) * gap)
		time.Sleep(time.Until(due))
		visitors.Go(func() {
			if s.visitOnce(n) == nil {
				c.served.Add(1)
				c.waited.Add(time.Since(due).Milliseconds())
			}
		})
	}
}

func (c *arrivals) report(b *testing.B, name string) {
	b.ReportMetric(float64(c.served.Load()), fmt.Sprintf("%s-served-of-%d", name, c.came))
	b.ReportMetric(float64(c.waited.Load())/float64(c.served.Load()), name+"-mean-ms")
}
