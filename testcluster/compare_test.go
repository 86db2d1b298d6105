package testcluster

import (
	"fmt"
	"testing"
)

// releaseProgram answers "I am RELEASE." under the host shop.test, as Django does. Some releases have a fault.
const releaseProgram = `#!/usr/bin/python3
import http.server, socketserver, sys
release, port = sys.argv[1], int(sys.argv[2])
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200 if self.headers["Host"] == "shop.test" else 400
        if release.startswith("broken") or release == "no-cart" and self.path.startswith("/cart"):
            status = 500
        self.send_response(status); self.end_headers(); self.wfile.write(b"I am %s." % release.encode())
    def log_message(self, *args): pass
socketserver.ThreadingTCPServer(("127.0.0.1" if release == "deaf" else "", port), Handler).serve_forever()
`

const releaseModel = `
service "web" {
  type    = "process"
  package = "./app"
  port "http" { expose = "cluster" }
  run {
    command        = ["./web", %q, self.port.http]
    start_deadline = "10s"
  }
  %s
}
ingress "shop.test" {
  service = "web"
  tls     = "off"
}
distribution { pin = { web = [%q] } }`

// TestWorseReleases_Long deploys releases that run, and fail their visitors.
func TestWorseReleases_Long(t *testing.T) {
	needs(t, "/usr/bin/curl", "/usr/bin/python3")
	const url, quick = "http://shop.test", `update { steady = "200ms" }`
	c := real(t, 2)
	n := c.Node(0)
	deploy := func(release, node, more string) Result {
		return n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(releaseModel, release, more, node), "app/web": releaseProgram}, nil))
	}
	says(t, deploy("broken", "n1", quick), ExitDone, "web on n1: the new version answers GET shop.test/ with 500")
	Await(t, "a problem", smokeTimeout, func() error {
		askSite(t, c.Node(1), url)
		return hasProblem(n, "requests_failing")
	})
	says(t, deploy("broken-too", "n1", quick), ExitDone, "with 500")
	says(t, deploy("good", "n1", quick+"\nhealth { http = \"/\" }"), ExitDone)
	Await(t, "the end of the problem", smokeTimeout, func() error {
		if askSite(t, c.Node(1), url); hasProblem(n, "requests_failing") == nil {
			return fmt.Errorf("requests still fail")
		}
		return nil
	})

	// The predecessor is on another node, and has stopped when its successor starts.
	says(t, deploy("broken", "n2", "exclusive = true"), ExitRolledBack, "with 500 Internal Server Error, but the previous version answered with 200 OK")
	awaitSite(t, n, url, "I am good")
	says(t, deploy("deaf", "n1", `health { command = ["true"] }`), ExitRolledBack, "the ingress of shop.test cannot reach the new instance")

	over := make(chan struct{})
	visitors := make(chan struct{})
	go func() {
		defer close(visitors)
		for {
			select {
			case <-over:
				return
			default:
				askSite(t, c.Node(1), url+"/cart?[1-10]")
			}
		}
	}()
	askSite(t, n, url+"/cart?[1-100]")
	r := deploy("no-cart", "n1", `update { steady = "8s" }`)
	close(over)
	<-visitors
	says(t, r, ExitRolledBack, "requests have failed, compared with")
	awaitSite(t, n, url+"/cart", "I am good")

	says(t, deploy("broken", "n1", "update {\nsteady = \"200ms\"\ncompare = false\n}"), ExitDone)
}

// hasProblem returns nil if a node reports a problem with a code.
func hasProblem(n *Node, code string) error {
	status, err := n.Status()
	for _, p := range status.Problems {
		if p.Code == code {
			return nil
		}
	}
	return fmt.Errorf("no %s in %+v: %w", code, status.Problems, err)
}
