//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Each request writes, also that of the health check. The answer names the process.
const (
	heldProgram = `import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open(os.environ["STATE_DIRECTORY"] + self.path, "w") as f:
            f.write("unsynced")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d" % os.getpid())
    do_POST = do_GET
http.server.socket.getfqdn = str
http.server.ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
`
	heldModel = `
service "web" {
  type    = "process"
  package = "./web"
  port "http" {}
  state { mirror = true }
  run { command = ["/usr/bin/python3", "web.py", self.port.http] }
  health {
    http          = "/health"
    interval      = "1s"
    restart_after = "5s"
  }
}
ingress "localhost" {
  service = "web"
  tls     = "off"
}`
)

func TestHeldWritesCostNoProcessAndNoRequest_Long(t *testing.T) {
	needs(t, "/usr/bin/python3", "/usr/sbin/mkfs.xfs")
	c := real(t, 3, WithFakeDRBD())
	c.AwaitVoters(3)
	deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": heldModel, "web/web.py": heldProgram}, nil)))
	var primary *Node
	Await(t, "a mirror in sync", smokeTimeout, func() error {
		status, err := c.Node(0).Status()
		if err != nil || !slices.ContainsFunc(status.Replicas, func(r api.Replica) bool { return r.Status == "sync" }) {
			return errors.Join(err, fmt.Errorf("%+v", status.Replicas))
		}
		primary = c.NodeNamed(status.Instances[0].Node)
		return nil
	})
	post := func(entry *Node) string {
		b := newAppBrowser(t, 80)
		b.node.Store(entry)
		b.client.Timeout = smokeTimeout
		var process []byte
		if err := b.send("POST", "/upload", "", nil, &process); err != nil {
			t.Errorf("through %s: %v", entry.Name, err)
		}
		return string(process)
	}
	first := post(primary)

	// The script's own end lifts the hold, whatever becomes of the test.
	held := make(chan Result, 1)
	go func() {
		held <- primary.Exec(context.Background(), "/bin/sh", "-ec", `mountpoint $0; /usr/sbin/fsfreeze -f $0; sleep 15; /usr/sbin/fsfreeze -u $0`,
			filepath.Join(dataDir, "state/*/mirror-disk@mirror/mount"))
	}()
	for pace := time.Tick(time.Second); len(held) == 0; <-pace {
		post(c.Node((primary.index + 1) % 3))
	}
	deployed(t, <-held)
	if events := primary.CLI(t.Context(), "events").Stdout; strings.Contains(events, "restarting") {
		t.Errorf("the hold was taken for an illness:\n%s", events)
	}

	for _, n := range c.Nodes() {
		n.KillAgent()
	}
	for _, n := range c.Nodes() {
		if now := post(n); now != first {
			t.Errorf("through %s, process %s answers in the place of %s", n.Name, now, first)
		}
	}
}
