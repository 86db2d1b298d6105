//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// accessImage makes $0/image.tar with busybox and the programs in its arguments.
const accessImage = `cd "$0"; mkdir -p files/bin files/etc files/var/run files/data files/mnt
for program in /bin/busybox "$@"; do cp -L "$program" files/bin; cp -L --parents /bin/busybox $(ldd "$program" | grep -o '/lib[^ ]*') files; done
for name in sh cat chmod grep head hostname httpd id kill ls mount readlink sleep stat touch wget; do ln -s busybox files/bin/$name; done
test -e files/bin/ip || ln -s busybox files/bin/ip
for end in vpn peer; do test ! -e files/bin/wg || wg genkey | tee files/etc/$end.key | wg pubkey > files/etc/$end.pub; done
printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/:/bin/sh\n' > files/etc/passwd
tar -C files --numeric-owner -cf layer.tar .
echo '{"config": {"Entrypoint": ["sh", "-ec"], "Env": ["PATH=/bin"]}}' > config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf image.tar config.json manifest.json layer.tar`

func newAccessProject(t *testing.T, n *Node, system string, programs ...string) volumeProject {
	t.Helper()
	needs(t, append(programs, "/usr/*bin/runc", "/bin/busybox")...)
	dir := t.TempDir()
	makeImage(t, accessImage, dir, programs...)
	return volumeProject{t, n, dir, system}
}

// accessService is a line below services. Its script has no double quotes.
func accessService(name, node, script, keys string) string {
	return fmt.Sprintf("  %s: {image: ./image.tar, command: [%q], stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}}, x-isonomia: {placement: {nodes: %s}}, %s}\n",
		name, strings.ReplaceAll(script, "$", "$$"), node, keys)
}

func awaitStdout(t *testing.T, want string, run func() Result) {
	t.Helper()
	Await(t, want, smokeTimeout, func() error {
		if r := run(); !strings.Contains(r.Stdout, want) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// wireGuard returns a script whose process 1 is wireguard-go. The setup runs beside it, and takes a while, as a real one does.
func wireGuard(end, address, setup string) string {
	return fmt.Sprintf("(until wg set wg0 private-key /etc/%s.key; do sleep 0.1; done; ip address add %s/24 dev wg0; ip link set wg0 up; sleep 0.5; %s) & exec wireguard-go -f wg0",
		end, address, setup)
}

// TestSidecar_Long: a container sends everything through the WireGuard tunnel of another, whatever happens to that one.
// One address has two servers: the tunnel's peer answers "peer", and the node that really has the address answers "outside".
func TestSidecar_Long(t *testing.T) {
	c := real(t, 2)
	n1, n2 := c.Node(0), c.Node(1)
	p := newAccessProject(t, n1, "shop", "/usr/bin/wireguard-go", "/usr/bin/wg", "/bin/ip", "/usr/sbin/nft")
	const target = "192.0.2.7"
	deployed(t, n2.Exec(t.Context(), "/bin/ip", "address", "add", target, "dev", "lo"))
	fetch := "wget -Y off -qO- http://" + target + ":7004/hostname"
	server := strings.TrimSpace(n2.Exec(t.Context(), "/bin/sh", "-c", "echo outside > /tmp/hostname; busybox httpd -f -p 7004 -h /tmp >/dev/null 2>&1 & echo $!").Stdout)
	defer n2.Exec(t.Context(), "/bin/sh", "-c", "kill "+server)

	const tunnel = "cap_add: [NET_ADMIN], healthcheck: {test: 'ls /dev/up'}, "
	peer := wireGuard("peer", "10.9.0.1", "wg set wg0 listen-port 51820 peer $(cat /etc/vpn.pub) allowed-ips 10.9.0.2; "+
		"ip address add "+target+" dev lo; httpd -p 7004 -h /etc; touch /dev/up")
	vpn := wireGuard("vpn", "10.9.0.2", "wg set wg0 fwmark 7 peer $(cat /etc/peer.pub) allowed-ips 0.0.0.0/0 endpoint "+n1.Address().String()+":51820; "+
		"ip route add default dev wg0 table 7; ip rule add not fwmark 7 table 7; ip rule add table main suppress_prefixlength 0; "+
		"ip rule add from $(hostname -i) table main; nft add table inet vpn; echo nameserver 10.9.0.1 > /etc/resolv.conf; touch /dev/up")
	published := strings.NewReplacer("x-isonomia: {", fmt.Sprintf("x-isonomia: {ingress: {host: %s, port: 8080, tls: 'off'}, ", n1.Address()))
	services := func(version string) string {
		return accessService("peer", "n1", peer, tunnel+"volumes: ['/dev/net/tun:/dev/net/tun'], ports: ['51820:51820/udp']") +
			published.Replace(accessService("vpn", "n2", vpn, tunnel+"devices: [/dev/net/tun], container_name: tunnel, ports: ['7001:8080'], environment: [V="+version+"]")) +
			accessService("app", "[n1, n2]", "httpd -p 8080 -h /etc; while :; do "+fetch+" >> /data/seen || sleep 0.01; done",
				"network_mode: 'container:tunnel', user: app, volumes: ['data:/data'], depends_on: {setup: {condition: service_completed_successfully}}") +
			"  setup: {image: ./image.tar, command: ['chmod 777 /data'], volumes: ['data:/data']}\n" +
			accessService("other", "n2", "exec httpd -f -h /etc", "init: false") + "volumes: {data: {}}\n"
	}
	in := func(service, script string) Result { return p.cli("exec", service, "--", "sh", "-ec", script) }
	fetchAt := func(url string) string { return "wget -Y off -qO- http://" + url + "/hostname" }
	says(t, p.up(services("1")), 0, "app shares the network", "vpn may use the device /dev/net/tun")
	isInTunnel := func() {
		t.Helper()
		awaitStdout(t, "peer", func() Result { return in("app", fetch) })
		const namespaces = "readlink /proc/self/ns/net; readlink /proc/self/ns/user"
		p.prints("app", namespaces, strings.Join(strings.Fields(in("vpn", namespaces).Stdout), " "))
		p.prints("app", "grep -c outside /data/seen || true", "0")
		awaitStdout(t, "app", func() Result {
			return n1.Exec(t.Context(), "/bin/sh", "-c", "busybox "+fetchAt(n2.Address().String()+":7001"))
		})
		awaitStdout(t, "app", func() Result { return n2.Exec(t.Context(), "/bin/sh", "-c", "busybox "+fetchAt(n1.Address().String())) })
	}
	isInTunnel()
	p.prints("other", fetch+"; "+fetchAt("vpn:8080")+"; "+fetchAt("app:8080"), "outside app app")
	p.prints("app", fetchAt("other")+"; stat -c %u /data/seen; cat /etc/resolv.conf", "other 1000 nameserver 10.9.0.1")
	says(t, p.cli("run", "app", "--", fetch), 0, "peer")

	crash := func() {
		t.Helper()
		deployed(t, in("app", "touch /dev/shm/before"))
		in("vpn", "kill -QUIT 1") // the command may end with the container
		awaitStdout(t, "restarted", func() Result { return in("app", "test ! -e /dev/shm/before; echo restarted") })
		isInTunnel()
	}
	crash()
	says(t, p.up(services("2")), 0, "app")
	isInTunnel()

	deployed(t, in("app", "touch /dev/shm/kept"))
	n2.Restart(WithProgram(c.AddProgram(LaterBuild(t), "isonomia-later")))
	awaitNewKeeper(t, n2)
	awaitStdout(t, "kept", func() Result { return in("app", "ls /dev/shm") })
	p.prints("other", fetchAt("app:8080"), "app")
	crash()
}

// pseudoTerminal returns the master of a new terminal, and the path of its other end.
func pseudoTerminal(t *testing.T) (master *os.File, path string) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	succeeded(t, err)
	t.Cleanup(func() { master.Close() })
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	succeeded(t, err)
	return master, fmt.Sprint("/dev/pts/", number)
}

// TestDevicesAndHostNetwork_Long: only n2 gets the flags. Its containers have what they ask for, and no power over the node.
func TestDevicesAndHostNetwork_Long(t *testing.T) {
	c := real(t, 2, WithAgentArgs("--allow-root"))
	n1, n2 := c.Node(0), c.Node(1)
	p := newAccessProject(t, n1, "shop", "/usr/bin/prometheus-node-exporter")
	const anyNode, idle = "[n1, n2]", "exec httpd -f -h /etc"
	onNode := func(script string) Result { return n2.Exec(t.Context(), "/bin/sh", "-ec", script) }
	in := func(service, script string) Result { return p.cli("exec", service, "--", "sh", "-ec", script) }
	old := accessService("old", "n2", "exec httpd -f -p 7005 -h /etc", "network_mode: host, expose: [7005]")
	says(t, p.up(old+accessService("app", anyNode, idle, "devices: [/dev/fuse]")), ExitFailed, "--allow-device")
	says(t, p.up(old+accessService("app", anyNode, idle, "privileged: true")), ExitFailed, "--allow-privileged")
	says(t, p.up(old), 0, "--allow-host-network")

	master, terminal := pseudoTerminal(t)
	n2.Restart(WithArgs("--allow-host-network", "--allow-privileged", "--allow-device", "/dev/fuse", "--allow-device", terminal))
	deployed(t, onNode("mkdir -p /tmp/site; echo before > /tmp/site/file"))
	services := old + accessService("db", "n1", idle, "init: false") +
		accessService("stick", anyNode, idle, "user: app, devices: ['"+terminal+":/dev/ttyUSB0']") +
		accessService("reader", anyNode, idle, "devices: ['/dev/fuse:/dev/fuse:r']") +
		accessService("exporter", anyNode, "exec prometheus-node-exporter --path.rootfs=/host", "network_mode: host, pid: host, expose: [9100], volumes: ['/:/host:ro,rslave']") +
		accessService("admin", anyNode, "exec httpd -f -p 7006 -h /etc", "network_mode: host, privileged: true, volumes: ['/tmp/site:/site:ro']")
	p.write("compose.yaml", "name: shop\nservices:\n"+services)
	Await(t, "the flags of n2", smokeTimeout, func() error { return p.cli("plan", p.dir).Failure() })
	says(t, p.up(services), 0, "exporter uses the host network of n2", "admin is privileged on n2", "stick may use the device "+terminal)

	deployed(t, in("stick", "echo hello > /dev/ttyUSB0"))
	line := make([]byte, len("hello"))
	if _, err := master.Read(line); err != nil || string(line) != "hello" {
		t.Errorf("the terminal got %q: %v", line, err)
	}
	says(t, in("reader", "true < /dev/fuse; echo can read; true > /dev/fuse"), 1, "can read", "not permitted")
	p.prints("db", "test ! -e /dev/fuse", "")

	const network = "readlink /proc/self/ns/net"
	nodeNetwork := strings.TrimSpace(onNode(network).Stdout)
	p.prints("admin", network, nodeNetwork)
	p.prints("old", "test $("+network+") != '"+nodeNetwork+"'", "")
	get := func(url string) string { return "/bin/busybox wget -Y off -qO- http://" + url }
	says(t, n1.Exec(t.Context(), "/bin/sh", "-c", get(n2.Address().String()+":7006/hostname")), 0, "n2")
	says(t, in("db", get("exporter:9100/metrics")), 0, `node_uname_info{`, `nodename="n2"`, `node_filesystem_size_bytes{`, "node_memory_MemTotal_bytes")
	says(t, in("db", get("admin:9100/metrics")), 1) // a name does not lead to the machine's other ports
	p.prints("admin", get("db/hostname"), "db")
	other := newAccessProject(t, n1, "other")
	deployed(t, other.up(accessService("web", "n2", idle, "init: false")))
	says(t, in("admin", get("web.other.internal/hostname")), 1)

	p.prints("admin", "grep Seccomp: /proc/self/status; mount -t tmpfs none /mnt; ls /dev/net/tun", "Seccomp: 0 /dev/net/tun")
	for _, change := range []string{
		"mount -o remount,bind,rw /site; echo after > /site/file",
		"ip address add 192.0.2.1/32 dev lo",
		"echo 1 > /proc/sys/net/ipv4/ip_forward",
		"busybox mknod /mnt/null c 1 3",
		"mount -o remount,bind,rw /sys",
		"grep -q 'isonomi[a].agent' /proc/[0-9]*/cmdline",
	} {
		if r := in("admin", change); r.Code == 0 {
			t.Errorf("a privileged container could run: %s", change)
		}
	}
	says(t, onNode("cat /tmp/site/file"), 0, "before")

	// Nobody serves these mounts, so each access hangs. A new service makes the keeper edit /etc/hosts in the container.
	const fuse = "mount -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other none"
	deployed(t, in("admin", "exec 3<>/dev/fuse 4<>/dev/fuse; "+fuse+" /; "+strings.Replace(fuse, "fd=3", "fd=4", 1)+" /etc; ls /etc >/dev/null 2>&1 </dev/null &"))
	deployed(t, p.up(services+accessService("late", "n2", idle, "init: false")))
	awaitStdout(t, "late", func() Result { return in("reader", "grep late /etc/hosts") })
	deployed(t, p.cli("restart", "admin"))
	p.prints("admin", "cat /etc/hostname", "n2")
}
