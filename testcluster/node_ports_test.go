//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// machineServer stands for a program of the machine. It greets at a TCP address, and answers DNS at a UDP address with NXDOMAIN.
const machineServer = `
import socket, sys, threading
def dns(s):
    while True:
        query, client = s.recvfrom(512)
        s.sendto(query[:2] + b"\x81\x83" + query[4:], client)
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", int(sys.argv[3])))
threading.Thread(target=dns, args=[udp]).start()
tcp = socket.create_server((sys.argv[1], int(sys.argv[2])))
while True:
    with tcp.accept()[0] as c: c.sendall(b"the machine\n")
`

// clientServer answers with the client's address, as the ingress has told it.
const clientServer = `#!/usr/bin/python3
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"client={self.headers['X-Forwarded-For']};".encode())
http.server.socketserver.ThreadingTCPServer(("", int(sys.argv[1])), Handler).serve_forever()
`

const guardedSites = `
service "site" {
  type    = "process"
  package = "./site"
  port "http" {}
  run { command = ["./server", self.port.http] }
}
ingress "admin.test" {
  service = "site"
  tls     = "off"
  hairpin = true
  allow   = [%[1]s]
}
ingress "open.test" {
  service         = "site"
  tls             = "off"
  trusted_proxies = [%[1]s]
}
distribution {
  pin = { site = ["n2"], own = ["n1"] }
}`

const strangers = `
service "plain" {
  type = "process"
  run { command = ["/bin/sleep", "9999"] }
}
distribution {
  pin = { app = ["n1"], tool = ["n1"], plain = ["n1"] }
}`

// portsScene has the sites of the system shop, and the services of the system blog on the node n.
type portsScene struct {
	*testing.T
	c        *Cluster
	n, other *Node
	image    map[string]string
}

// TestServicesAreNotTheirNode_Long: a service does not pass for its node at an ingress, and a node can close its own ports to containers.
func TestServicesAreNotTheirNode_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/bin/curl", "/usr/bin/python3", "/usr/sbin/nft")
	c, dir := real(t, 2), t.TempDir()
	makeImage(t, isolationImage, dir)
	s := portsScene{T: t, c: c, n: c.Node(0), other: c.Node(1), image: map[string]string{"image.tar": filepath.Join(dir, "image.tar")}}
	nodes := fmt.Sprintf(`"%s/32", "%s/32", "127.0.0.0/8"`, s.n.Address(), s.other.Address())
	shop := networkedContainer("own", "exec busybox sleep 9999", "", "") + fmt.Sprintf(guardedSites, nodes)
	deployed(t, s.n.DeployDir(writeModel(t, map[string]string{"services.hcl": shop, "site/server": clientServer}, s.image), "--system", "shop"))
	deployed(t, s.n.DeployDir(s.blog(""), "--system", "blog"))
	s.checkIngress()
	s.checkNodePorts()
}

func (s portsScene) blog(ofApp string) string {
	const published = "port \"tcp\" {\nassign = %d\nto = 7\n}"
	// For each client, app tries the machine's server. That works while the agent, and with it exec, does not.
	try := fmt.Sprintf("exec busybox nc -ll -p 7 -e busybox sh -c 'busybox nc %s 5000 2>&1'", s.n.Address())
	model := networkedContainer("app", try, ofApp, fmt.Sprintf(published, 7008)) +
		networkedContainer("tool", "exec busybox nc -ll -p 7 -e busybox echo tool", `extra_hosts = ["node=host-gateway"]`, fmt.Sprintf(published, 7007)) + strangers
	return writeModel(s.T, map[string]string{"services.hcl": model}, s.image)
}

func (s portsScene) busybox(system, service string, args ...string) Result {
	return cli(s.T, s.n, append([]string{"exec", "--system", system, service, "--", "/bin/busybox"}, args...)...)
}

// visit claims to be a proxy for 192.0.2.77.
func (s portsScene) visit(system, service, address, host string) Result {
	return s.busybox(system, service, "wget", "-Y", "off", "-qO-", "--header", "Host: "+host, "--header", "X-Forwarded-For: 192.0.2.77", "http://"+address)
}

func (s portsScene) checkIngress() {
	here, there := s.n.Address().String(), s.other.Address().String()
	awaitSite(s.T, s.n, "http://admin.test", "client="+here)
	awaitSite(s.T, s.other, "http://admin.test", "client="+there)
	for _, address := range []string{here, there} {
		says(s.T, s.n.Exec(s.Context(), "/usr/bin/curl", "-s", "--noproxy", "*", "-H", "Host: admin.test", "http://"+address), 0, "client="+here)
		says(s.T, s.visit("shop", "own", address, "admin.test"), 0, "client="+here)
		says(s.T, s.visit("shop", "own", address, "open.test"), 0, "client=192.0.2.77")
	}
	says(s.T, s.visit("shop", "own", "admin.test", "admin.test"), 0, "client="+here)
	for _, way := range [][2]string{{"app", here}, {"app", there}, {"tool", "node"}, {"plain", here}, {"plain", there}, {"plain", "127.0.0.1"}} {
		says(s.T, s.visit("blog", way[0], way[1], "admin.test"), 1, "403")
		says(s.T, s.visit("blog", way[0], way[1], "open.test"), 0, "client=24")
	}
}

func (s portsScene) serve(host, tcpPort, udpPort string) {
	task, err := s.n.Spawn(nil, "/usr/bin/python3", "-c", machineServer, host, tcpPort, udpPort)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(task.Stop)
	Await(s.T, "the machine's server", smokeTimeout, func() error {
		return s.n.Exec(s.Context(), "/bin/busybox", "nc", host, tcpPort).Failure()
	})
}

func (s portsScene) resolve(service, server string) Result {
	return s.busybox("blog", service, "nslookup", "-type=a", "-timeout=2", "-retry=1", "nothing.test.", server)
}

func (s portsScene) awaitAppReachesMachine(want bool) {
	Await(s.T, fmt.Sprint("the container reaches the machine: ", want), smokeTimeout, func() error {
		r := s.busybox("blog", "app", "nc", s.n.Address().String(), "5000")
		if want && r.Stdout == "the machine\n" || !want && strings.Contains(r.Stderr, "refused") {
			return nil
		}
		return fmt.Errorf("got %+v", r)
	})
}

func (s portsScene) checkNodePorts() {
	const added = "198.51.100.7"
	here := s.n.Address().String()
	s.serve("0.0.0.0", "5000", "80") // the ingress has that port for TCP
	s.awaitAppReachesMachine(true)
	says(s.T, s.busybox("blog", "app", "touch", "/tmp/same-container"), 0)
	says(s.T, s.n.Exec(s.Context(), "/usr/sbin/nft", "add table inet own; add chain inet own input { type filter hook input priority 0; }; add rule inet own input iif != lo tcp dport 5000 drop"), 0)
	s.awaitAppReachesMachine(false)
	s.n.Restart(WithArgs("--close-node-ports=false", "--allow-root"))
	s.awaitAppReachesMachine(true)
	says(s.T, s.n.Exec(s.Context(), "/usr/sbin/nft", "delete table inet own"), 0)
	closing := WithArgs("--close-node-ports", "--allow-root")
	s.n.Restart(closing)
	s.awaitAppReachesMachine(false)

	says(s.T, s.n.Exec(s.Context(), "/bin/busybox", "ip", "address", "add", added+"/32", "dev", "lo"), 0)
	for _, address := range []string{added, "0.0.0.0", "172.29.254.249"} {
		says(s.T, s.busybox("blog", "app", "nc", address, "5000"), 1, "refused")
	}
	says(s.T, s.resolve("app", here+":80"), 1, "timed out")
	says(s.T, s.resolve("tool", "172.29.254.249:80"), 1, "NXDOMAIN")
	says(s.T, s.busybox("blog", "tool", "nc", "node", "5000"), 0, "the machine")
	says(s.T, s.busybox("blog", "tool", "nc", here, "5000"), 1, "refused")
	says(s.T, s.busybox("blog", "plain", "nc", here, "5000"), 0, "the machine")
	for _, to := range [][2]string{{"tool", "7"}, {here, "7007"}} {
		says(s.T, s.busybox("blog", "app", "nc", to[0], to[1]), 0, "tool")
	}
	for _, address := range []string{here, added, s.other.Address().String()} {
		says(s.T, s.visit("blog", "app", address, "open.test"), 0, "client=24")
	}
	says(s.T, s.visit("shop", "own", "admin.test", "admin.test"), 0, "client="+here)
	says(s.T, s.busybox("blog", "app", "nslookup", "-type=a", "tool."), 0, "Address: 172.29.")
	logs := cli(s.T, s.n, "logs", "--system", "blog", "app")
	says(s.T, logs, 0, "5000/tcp", "80/udp", "close_node_ports", "host-gateway")
	says(s.T, cli(s.T, s.n, "doctor"), 0, "closed to containers")
	says(s.T, cli(s.T, s.n, "plan", "--system", "blog", s.blog(`extra_hosts = ["node=host-gateway"]`)), 0, "app uses host-gateway")

	s.n.Restart(closing, WithProgram(s.c.AddProgram(LaterBuild(s.T), "isonomia-later")))
	awaitNewKeeper(s.T, s.n)
	says(s.T, s.busybox("blog", "app", "nc", here, "5000"), 1, "refused")
	says(s.T, s.busybox("blog", "tool", "nc", "node", "5000"), 0, "the machine")
	says(s.T, s.visit("blog", "app", here, "admin.test"), 1, "403")
	s.n.StopGracefully()
	says(s.T, s.other.Exec(s.Context(), "/bin/busybox", "nc", here, "7008"), 0, "refused")
	s.n.Start()
	s.awaitAppReachesMachine(true)
	says(s.T, s.busybox("blog", "app", "ls", "/tmp/same-container"), 0)
}
