//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// oneWorker makes one page at a time, and the health check is a page. After /lock it serves only its style sheet.
const oneWorker = `#!/usr/bin/python3
import concurrent.futures, http.server, socketserver, sys, time
worker = concurrent.futures.ThreadPoolExecutor(1)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/site.css":
            worker.submit(time.sleep, {"/order": 0.5, "/lock": 9999}.get(self.path, 0)).result()
        self.send_response(200); self.end_headers()
    def log_message(self, *args): pass
socketserver.ThreadingTCPServer(("", int(sys.argv[1])), Handler).serve_forever()
`

const oneWorkerModel = `
service "web" {
  type    = "process"
  package = "./app"
  port "http" { expose = "cluster" }
  run { command = ["./web", self.port.http, %q] }
  health {
    command       = ["curl", "-f", "--noproxy", "*", "--max-time", "1", "http://127.0.0.1:${self.port.http}"]
    timeout       = "20s"
    restart_after = "5s"
  }
  update { steady = "8s" }
}
ingress "shop.test" {
  service = "web"
  tls     = "off"
}`

func TestBusyIsNotBroken_Long(t *testing.T) {
	needs(t, "/usr/bin/curl", "/usr/bin/python3")
	n := real(t, 1).Node(0)
	deploy := func(release string) {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(oneWorkerModel, release), "app/web": oneWorker}, nil)))
	}
	has := func(kind, text string) bool {
		return slices.ContainsFunc(events(t, n), func(e api.Event) bool { return e.Kind == kind && strings.Contains(e.Message, text) })
	}
	await := func(kind, text string) {
		ctx, found := context.WithTimeout(t.Context(), 2*smokeTimeout)
		defer found()
		repeatEvery(ctx, lookPause, func() {
			if has(kind, text) {
				found()
			}
		})
		if !has(kind, text) {
			t.Fatalf("no event %s with %q in %+v", kind, text, events(t, n))
		}
	}
	var visitors sync.WaitGroup
	t.Cleanup(visitors.Wait)
	visit := func(path string, args ...string) {
		visitors.Go(func() { askSite(t, n, "http://shop.test"+path, args...) })
	}
	deploy("first")
	awaitSite(t, n, "http://shop.test", "status 200")
	visit("/order#[1-9999]", "--parallel", "--parallel-immediate", "--parallel-max", "7")
	visit("/site.css?[1-9999]", "--rate", "4/s")
	await("busy", "")
	await(api.EventProblem, "set max_requests")
	deploy("second")
	if has("restarting", "") {
		t.Errorf("a server that serves was restarted: %+v", events(t, n))
	}
	visit("/lock")
	await("restarting", "")
}
