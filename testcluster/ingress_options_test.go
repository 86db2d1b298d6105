package testcluster

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// optionsServer answers with its instance, the user, and the body as far as Content-Length says. /verify admits who has a ticket.
// /drop gets no answer.
const optionsServer = `#!/usr/bin/python3
import http.server, os, sys
me = os.urandom(4).hex()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if self.path == "/drop": return print("no answer", flush=True)
        self.send_response(401 if self.path == "/verify" and not self.headers["Ticket"] else 200)
        self.send_header("Remote-User", "ann")
        self.end_headers()
        self.wfile.write(f"instance={me} user={self.headers['Remote-User']} tenant={self.headers['Tenant']} body={body} ".encode())
    do_POST = do_GET
http.server.socketserver.ThreadingTCPServer(("", int(sys.argv[1])), Handler).serve_forever()
`

const optionsModel = `
service "web" {
  type      = "process"
  package   = "./web"
  instances = 2
  per_node  = 2
  port "http" { assign = 8099 }
  run { command = ["./server", self.port.http] }
}
service "assets" {
  type    = "package"
  package = "./assets"
}
ingress "shop.test" {
  service         = "web"
  tls             = "off"
  hairpin         = true
  affinity        = "cookie"
  compress        = true
  buffer_requests = "1KiB"
  buffer_uploads  = true
  max_requests    = 1
  request_headers = { Tenant = "shop" }
  path "/static" { files = "assets" }
  path "/outside" { upstream = "http://%s" }
  path "/staff" {
    forward_auth         = "web/verify"
    forward_auth_headers = ["Remote-User"]
  }
  path "/staff/help" {
    exact        = true
    forward_auth = "off"
  }
}
`

// TestIngressOptions_Long uses each option once. The node's public port stands for a server outside the system.
func TestIngressOptions_Long(t *testing.T) {
	needs(t, "/usr/bin/curl", "/usr/bin/python3")
	Require(t)
	t.Parallel()
	const url = "http://shop.test"
	c := New(t, 2)
	n, other := c.Node(0), c.Node(1)
	outside := n.Address().String() + ":8099"
	n.Start(WithArgs("--allow-upstream", outside))
	other.Start(WithArgs("--allow-upstream", outside, "--ingress-address", other.Address().String()))
	c.AwaitMembers(2)
	deploy := func(upstream, page string) Result {
		return n.DeployDir(writeModel(t, map[string]string{
			"services.hcl": fmt.Sprintf(optionsModel, upstream), "web/server": optionsServer, "assets/index.html": strings.Repeat(page, 400),
		}, nil))
	}
	if r := deploy(n.Address().String(), "first"); r.Code == 0 || !strings.Contains(r.Stdout+r.Stderr, "--allow-upstream") {
		t.Fatalf("an upstream that no node allows: %+v", r)
	}
	deployed(t, deploy(outside, "first"))
	awaitSite(t, n, url, "tenant=shop body=order", "-d", "order", "-H", "Transfer-Encoding: chunked")
	awaitSite(t, other, url+"/outside", "status 200")
	awaitSite(t, other, url+"/staff/help/more", "status 401")
	awaitSite(t, other, url+"/staff", "user=ann", "-H", "Ticket: 1", "-H", "Remote-User: own")
	awaitSite(t, other, url+"/staff/help", "user=None", "-H", "Remote-User: own")
	awaitSite(t, other, url+"/static/", "Content-Encoding: gzip", "-i", "-H", "Accept-Encoding: gzip")
	keepsVisitors(t, url, 4, n, other)
	says(t, cli(t, n, "ingress"), 0, "files of assets", "outside the system", "admitted by web", "buffers uploads; 1 at a time")
	awaitSite(t, n, url+"/drop", "status 502")
	Await(t, "one attempt at the dropped request", smokeTimeout, func() error {
		if runs := strings.Count(cli(t, n, "logs", "web").Stdout, "no answer"); runs != 1 {
			return fmt.Errorf("it ran %d times", runs)
		}
		return nil
	})
	says(t, cli(t, n, "exec", "web", "--", "/usr/bin/curl", "-s", "--noproxy", "*", url), 0, "tenant=shop")
	const refused = 7 // as curl's exit code
	says(t, other.Exec(t.Context(), "/usr/bin/curl", "--noproxy", "*", "http://127.0.0.1"), refused)

	done := make(chan Result, 1)
	go func() { done <- deploy(outside, "second") }()
	for len(done) == 0 {
		if got := askSite(t, other, url+"/static/?[1-5]"); strings.Count(got, "status 200") != 5 {
			t.Errorf("while the files are replaced: %.300s", got)
		}
	}
	deployed(t, <-done)
	awaitSite(t, other, url+"/static/", "secondstatus 200", "--compressed")
}

// keepsVisitors finds a visitor for each instance, who must then meet only that one, through any node.
func keepsVisitors(t *testing.T, url string, instances int, nodes ...*Node) {
	visit, cookies := regexp.MustCompile(`(?s)Set-Cookie: ([^;]+).*?(instance=\w+)`), map[string]string{}
	Await(t, "a visitor at each instance", smokeTimeout, func() error {
		clear(cookies)
		for _, found := range visit.FindAllStringSubmatch(askSite(t, nodes[0], url+"/?[1-30]", "-i"), -1) {
			cookies[found[2]] = found[1]
		}
		if len(cookies) != instances {
			return fmt.Errorf("got %v", cookies)
		}
		return nil
	})
	for instance, cookie := range cookies {
		for _, n := range nodes {
			if got := askSite(t, n, url+"/?[1-10]", "-b", cookie); strings.Count(got, instance) != 10 {
				t.Errorf("the visitor of %s, through %s:\n%s", instance, n.Name, got)
			}
		}
	}
}
