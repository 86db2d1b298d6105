//go:build linux

package testcluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// composeService is a line below services: a web server.
func composeService(name, placement, keys string) string {
	return fmt.Sprintf("  %s: {image: ./image.tar, command: ['exec httpd -f -h /etc'], stop_signal: SIGKILL, healthcheck: {test: 'true'}, tmpfs: /data, "+
		"deploy: {update_config: {monitor: 1ms}}, x-isonomia: {placement: {%s}}, %s}\n", name, placement, keys)
}

func newComposeProject(t *testing.T, n *Node, system string) volumeProject {
	t.Helper()
	dir := writeModel(t, map[string]string{"notes.txt": "first\n"}, nil)
	makeImage(t, isolationImage, dir)
	return volumeProject{t, n, dir, system}
}

func (p volumeProject) up(services string, args ...string) Result {
	p.Helper()
	p.write("compose.yaml", "name: "+p.system+"\nservices:\n"+services)
	return p.node.DeployDir(p.dir, args...)
}

func TestComposeKeysTakeEffect_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2, WithAgentArgs("--allow-owners", "/tmp/site"))
	n1, n2 := c.Node(0), c.Node(1)
	shop, front := newComposeProject(t, n1, "shop"), newComposeProject(t, n1, "front")
	services := composeService("blog", "nodes: n2", `networks: [proxy, back], volumes: ["old:/old", "./notes.txt:/notes:rw", "/etc/localtime:/etc/localtime:ro"]`) +
		composeService("dns", "nodes: n2", `networks: [proxy], ports: ["7001:80/udp"]`) +
		composeService("db", "nodes: n2", `networks: [back], ports: ["7002:80"]`) +
		"networks: {proxy: {external: true}, back: {internal: true}}\nvolumes: {old: {driver_opts: {type: none, o: bind, device: /tmp/site/old}}}\n"
	says(t, shop.up(services), ExitFailed, "/tmp/site/old on n2", "does not exist")
	deployed(t, n2.Exec(t.Context(), "/bin/sh", "-ec", "mkdir -p -m 700 /tmp/site/old; chown 1000 /tmp/site/old"))
	deployed(t, shop.up(services))

	shop.prints("blog", "as-app 'touch /old/app'; touch /old/root; echo more >> /notes", "")
	says(t, n2.Exec(t.Context(), "/bin/stat", "-c", "[%u]", "/tmp/site/old/app", "/tmp/site/old/root"), 0, "[1000]\n[0]")
	deployed(t, shop.cli("restart", "blog"))
	const zone = "cat /etc/localtime | busybox md5sum"
	shop.prints("blog", "cat /notes; "+zone, "first more "+strings.Join(strings.Fields(n2.Exec(t.Context(), "/bin/sh", "-c", zone).Stdout), " "))

	says(t, front.up(composeService("proxy", "nodes: n1", `networks: [default, edge], ports: ["7003:80"]`)+composeService("stats", "nodes: n2", "init: false")+
		"networks: {edge: {name: proxy}}\n"), 0, "shared with shop")
	get := func(host string) []string {
		return []string{"/bin/busybox", "wget", "-Y", "off", "-qO-", "http://" + host + "/hostname"}
	}
	from := func(p volumeProject, service, host string) Result {
		return p.cli(append([]string{"exec", service, "--"}, get(host)...)...)
	}
	deployed(t, n1.Exec(t.Context(), "/bin/sh", "-c", "echo outside > /tmp/hostname; busybox httpd -p 7004 -h /tmp"))
	defer n1.Exec(t.Context(), "/usr/bin/pkill", "-f", "httpd -p 7004")
	outside := n1.Address().String() + ":7004"
	Await(t, "the other project", smokeTimeout, func() error { return from(front, "proxy", "blog").Failure() })
	says(t, from(shop, "db", "blog"), 0, "blog")
	says(t, from(shop, "blog", outside), 0, "outside")
	says(t, from(shop, "db", outside), 1, "refused")
	says(t, from(front, "proxy", "db.shop.internal"), 1, "refused")
	says(t, from(front, "stats", "blog"), 1, "refused")
	says(t, from(front, "proxy", "dns"), 0, "dns") // by TCP, which other machines may not
	says(t, n2.Exec(t.Context(), "/bin/sh", "-c", strings.Join(get(n1.Address().String()+":7003"), " ")), 0, "proxy")
	says(t, n1.Exec(t.Context(), "/bin/sh", "-c", strings.Join(get(n2.Address().String()+":7001"), " ")), 1)
	says(t, n2.Exec(t.Context(), "/bin/busybox", "netstat", "-lun"), 0, "127.0.0.1:7001") // not only at the node's host

	guardedBy := func(login string) Result {
		return front.up(`  proxy: {image: ./image.tar, command: ['exec httpd -f -h /etc'], stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}}, networks: [proxy], ` +
			fmt.Sprintf("x-isonomia: {ingress: {host: %s, port: 80, tls: 'off', forward_auth: '%s'}}}\nnetworks: {proxy: {external: true}}\n", n1.Address(), login))
	}
	visitorGets := func(want string) {
		Await(t, want, smokeTimeout, func() error {
			if r := n2.Exec(t.Context(), "/bin/sh", "-c", strings.Join(get(n1.Address().String()), " ")); !strings.Contains(r.Stdout+r.Stderr, want) {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
	}
	says(t, guardedBy("db:80/hostname"), ExitFailed, "join its network")
	deployed(t, guardedBy("http://blog/hostname"))
	visitorGets("proxy")
	deployed(t, guardedBy("blog:80/refused"))
	visitorGets("404")
	says(t, shop.cli("undeploy", "--yes"), 0, "will no longer find its login service blog")
	visitorGets("503")
	if status := front.cli("status").Stdout; !strings.Contains(status, "either no login service or several") {
		t.Errorf("no problem names the login:\n%s", status)
	}
}

//ci:releases
func TestComposeProjectOfARelease_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	Require(t)
	t.Parallel()
	c := Start(t, 1, WithAgent(release.Third.Program(t)), WithAgentArgs("--allow-root"))
	p := newComposeProject(t, c.Node(0), "shop")
	services := composeService("blog", "", `ports: ["7001:80"], networks: [proxy], volumes: ["/tmp/old:/old", "./notes.txt:/notes:rw", "/etc/localtime:/etc/localtime"]`+
		", labels: {traefik.enable: true, traefik.http.routers.blog.rule: 'Host(`blog.test`)'}") + "networks: {proxy: {external: true}}\n"
	deployed(t, p.node.Exec(t.Context(), "/bin/mkdir", "-m", "777", "/tmp/old"))
	deployed(t, p.up(services))
	p.prints("blog", "as-app 'echo before > /old/app'", "")

	p.node.KillAgentAndKeeper() // a power cut would empty /tmp
	c.AddProgram(must(t, agentOnce), "isonomia")
	p.node.Start()
	Await(t, "the new version of State", smokeTimeout, func() error { return p.cli("plan", p.dir).Failure() })
	says(t, p.cli("deploy", "--yes", p.dir), ExitFailed, "other projects could reach", "--force-recreate")
	says(t, p.up(services, "--force-recreate"), 0, "published for tcp", "traefik_labels: true")
	says(t, p.up(services), 0, "Unchanged")
	p.prints("blog", "as-app 'echo after >> /old/app'; echo more >> /notes; cat /old/app /notes", "before after first more")
}
