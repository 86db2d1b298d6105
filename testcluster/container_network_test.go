//go:build linux

package testcluster

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func networkedContainer(name, script, run, more string) string {
	return fmt.Sprintf(`service %q {
  type      = "image"
  image     = "./image.tar"
  isolation = "container"
  run {
    command = [%q]
    init    = true
    %s
  }
  %s
}
`, name, script, run, more)
}

// TestContainerNetwork_Long has a chain from a published port through two containers and two nodes to an undeclared port.
func TestContainerNetwork_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	n, dir := c.Node(0), t.TempDir()
	makeImage(t, isolationImage, dir)
	const serve = "httpd -p $(busybox hostname -i):80 -h /etc; exec busybox nc -ll -p 7 -e "
	relayTo := func(host string) string { // each direction has a process, because two nc that both wait in a write to each other never read again
		return serve + `sh -c 'exec 3<&0 4>&1; exec busybox nc ` + host + ` 7 -e sh -c "busybox cat <&3 & exec busybox cat >&4"'`
	}
	model := networkedContainer("db", serve+"cat", "", "networks = [\"back\"]\naliases = [\"My_DB.local\"]") +
		networkedContainer("api", relayTo("${dep.db.host}"), "", "networks = [\"back\", \"default\"]\nconnects_to = [\"db\"]") +
		networkedContainer("web", relayTo("api"), `extra_hosts = ["node=host-gateway"]`,
			"port \"echo\" {\nassign = 7007\nto = 7\n}\nport \"http\" {\nassign = 7080\nto = 80\nexpose = \"cluster\"\n}") + `
service "plain" {
  type = "process"
  run { command = ["/bin/sleep", "9999"] }
}
distribution {
  pin = { db = ["n2"], api = ["n1"], web = ["n1"], plain = ["n1"] }
}`
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": model}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")})))
	in := func(service string, args ...string) Result {
		return cli(t, n, append([]string{"exec", service, "--", "/bin/busybox"}, args...)...)
	}
	for _, way := range [][3]string{
		{"api", "My_DB.local", "db"}, {"web", "api", "api"}, {"web", "web", "web"}, {"api", "web", "web"}, {"web", "node:7080", "web"},
		{"db", "n1.api", "api"}, {"plain", "db", "db"}, {"plain", "api", "api"}, {"plain", "127.0.0.1:7080", "web"},
	} {
		Await(t, fmt.Sprint(way), smokeTimeout, func() error {
			return in(way[0], "sh", "-c", "busybox wget -Y off -qO- http://"+way[1]+"/hostname | grep -x "+way[2]).Failure()
		})
	}
	for _, way := range [][3]string{{"web", "db", "80"}, {"api", "db", "81"}, {"web", "api", "81"}, {"api", "127.0.0.1", "7080"}} {
		says(t, in(way[0], "nc", way[1], way[2]), 1, "refused")
	}
	says(t, in("web", "nslookup", "-type=a", "api."), 0, "127.0.0.11", "Address: 172.29.")
	if open, err := openPorts(t.Context(), c.Node(1), n); err != nil || fmt.Sprint(open) != "[7007]" {
		t.Errorf("another machine reaches %v: %v", open, err)
	}

	// A connection whose buffers are full neither delays the upgrade of the keepers, nor loses a byte in it.
	old := echoThrough(t, c.Node(1), n, 300_000)
	says(t, in("web", "netstat", "-tn"), 0, c.Node(1).Address().String()+":")
	later := c.AddProgram(LaterBuild(t), "isonomia-later")
	for _, node := range c.Nodes() {
		node.Restart(WithProgram(later))
		awaitNewKeeper(t, node)
	}
	old()
	echoThrough(t, c.Node(1), n, 2)()
}

// echoThrough sends numbered lines to port 7007 and reads the first answer. finish reads the others.
func echoThrough(t *testing.T, from, to *Node, lines int) (finish func()) {
	t.Helper()
	conn, err := from.DialContext(t.Context(), "tcp", to.Address().String()+":7007")
	succeeded(t, err)
	t.Cleanup(func() { conn.Close() })
	line := func(i int) string { return fmt.Sprintf("%099d\n", i) }
	var text strings.Builder
	for i := range lines {
		text.WriteString(line(i))
	}
	go func() { _, _ = io.WriteString(conn, text.String()) }()
	answers := bufio.NewReader(conn)
	expect := func(first, end int) {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(2 * smokeTimeout))
		for i := first; i < end; i++ {
			if got, err := answers.ReadString('\n'); got != line(i) {
				t.Fatalf("line %d is %q: %v", i, got, err)
			}
		}
	}
	expect(0, 1)
	return func() { expect(1, lines) }
}

// TestContainersHaveTheirOwnAddresses_Long checks whom servers see, on one node and across two.
func TestContainersHaveTheirOwnAddresses_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	p := newComposeProject(t, c.Node(0), "shop")
	service := func(name, node string, replicas int, ports string) string {
		return fmt.Sprintf("  %s: {image: ./image.tar, command: [exec busybox nc -ll -p 80 -e busybox netstat -tn], stop_signal: SIGKILL, ports: [%s], "+
			"deploy: {replicas: %d, update_config: {monitor: 1ms}}, x-isonomia: {placement: {nodes: %s}}}\n", name, ports, replicas, node)
	}
	deployed(t, p.up(service("app", "n1", 1, "")+service("near", "n1", 1, "")+service("far", "n2", 1, "")+service("published", "n2", 1, `"7001:80"`)+service("many", "n2", 2, "")))
	in := func(args ...string) string {
		r := p.cli(append([]string{"exec"}, args...)...)
		succeeded(t, r.Failure())
		return strings.TrimSpace(r.Stdout)
	}
	app := in("app", "busybox", "hostname", "-i")
	expect := func(to, server string) { // a server answers with the list of its connections
		Await(t, "the answer of "+to, smokeTimeout, func() error {
			if got := p.cli("exec", "app", "busybox", "nc", to, "80").Stdout; !strings.Contains(got, server+":") || !strings.Contains(got, app+":") {
				return fmt.Errorf("%s has no connection from %s: %q", server, app, got)
			}
			return nil
		})
	}
	for _, name := range []string{"near", "far", "published"} {
		own := in(name, "busybox", "hostname", "-i")
		says(t, p.cli("exec", "app", "busybox", "nslookup", "-type=a", name+"."), 0, "Address: "+own)
		expect(name, own)
	}
	for _, index := range []string{"1", "2"} {
		own := in("--index", index, "many", "busybox", "hostname", "-i")
		says(t, p.cli("exec", "app", "busybox", "nslookup", "-type=a", "many."), 0, "Address: "+own)
		for _, name := range []string{own, "shop-many-" + index, in("--index", index, "many", "hostname")} {
			expect(name, own)
		}
	}
}
