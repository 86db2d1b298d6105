package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestNodeAdd_Long sets up a manager and a worker with the laptop's own program, through a lost connection, then upgrades and uninstalls them.
func TestNodeAdd_Long(t *testing.T) {
	t.Parallel()
	l := newSSHLab(t, 2)
	l.isonomia(1, "node add m1 ann@m2 root@10.20.0.1", "sudo asks for a password", "the same machine as m1")
	l.untouched(l.names...)

	l.beforeAgent("m1", "touch /run/starting; until [ -e /run/go ]; do sleep 0.1; done")
	go l.start(exec.Command("sh", "-c", `ssh 10.20.0.1 'until [ -e /run/starting ]; do sleep 0.1; done' && kill -9 $(cat "$HOME/m1.pid")`))()
	l.isonomia(3, "node add m1", "the SSH connection broke")
	l.on("m1", "touch /run/go")

	l.withPasswords("node add m1 edge=ann@m2 --role worker --allow-path /srv/media", "open sesame")
	l.on("m1", "test ! -e /var/lib/isonomia/recovery.key")
	if known, err := os.ReadFile(l.dir + "/.config/isonomia/login.json"); !strings.Contains(string(known), "10.20.0.2:7878") {
		t.Errorf("the login has not learnt of m2: %s, %v", known, err)
	}
	keys, _ := filepath.Glob(l.dir + "/.config/isonomia/recovery-*.key")
	l.isonomia(0, "recovery-key --confirm "+cmp.Or(keys...))

	l.on("m2", "echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers")
	l.on("m1", "sed -i /^StartLimit/d /etc/systemd/system/isonomia.service; systemctl daemon-reload") // as cb9a0d2 installed it
	l.isonomia(0, "node upgrade --from "+l.program("0.2.0-dev"), "ann@m2: edge is well\nm1: m1 from 0.1.0-dev to 0.2.0-dev")
	l.on("m1", "systemctl show --property=StartLimitIntervalUSec isonomia | grep -x StartLimitIntervalUSec=0")
	for _, n := range l.members("0.2.0-dev") {
		if n.Role != map[string]string{"m1": "leader", "edge": "worker"}[n.Name] {
			t.Errorf("%s is a %s", n.Name, n.Role)
		}
	}
	l.isonomia(0, "node allow edge --allow-host-network", "--allow-path /srv/media", "--allow-host-network")
	l.isonomia(0, "node allow m1 edge --remove --allow-path /srv/media", "m1 allows no host paths", "edge allows:")
	l.uninstalls()
}

// withPasswords runs a command on a terminal, and answers each question for a password.
func (l *sshLab) withPasswords(line string, passwords ...string) {
	person, terminal, err := openTerminal()
	l.check(err)
	defer person.Close()
	defer terminal.Close()
	var screen boundedBuffer
	go io.Copy(&screen, person)
	defer func() { l.t.Log(screen.String()) }()
	cmd := l.command(line)
	cmd.Stdin, cmd.Stderr = terminal, terminal
	finish := l.expect(cmd, 0)
	for i, password := range passwords {
		Await(l.t, "the question", labTimeout, func() error {
			mode, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
			if err != nil || mode.Lflag&unix.ECHO != 0 || strings.Count(screen.String(), "Password for sudo") <= i {
				return errors.Join(err, errors.New("none is asked without echo"))
			}
			return nil
		})
		fmt.Fprintln(person, password)
	}
	finish()
}

// members checks that each machine is a node, alive, with that version.
func (l *sshLab) members(version string) []api.Member {
	l.t.Helper()
	var all api.Members
	Await(l.t, "the members", labTimeout, func() error {
		l.query("members", &all.Members)
		if len(all.Members) != len(l.names) || slices.ContainsFunc(all.Members, func(n api.Member) bool { return n.Status != "alive" || n.Version != version }) {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
	return all.Members
}

// TestMachines follows three machines from nothing to examples/shop, through an upgrade of the deb and a reboot.
//
//soak:machines
func TestMachines(t *testing.T) {
	soak.Only(t)
	t.Run("refusals", func(t *testing.T) { newSSHLab(t, 3).refusals() })
	t.Run("mixed", func(t *testing.T) { newSSHLab(t, 3).mixedInstallations() })
	t.Run("packages", func(t *testing.T) { newSSHLab(t, 1).packages() })
	t.Run("shop", func(t *testing.T) {
		l := newSSHLab(t, 3)
		first, second := l.dist("0.1.0-dev", "deb"), l.dist("0.2.0-dev", "deb")
		shop, _ := filepath.Abs("../examples/shop")
		began := time.Now()
		l.isonomia(0, "node add root@m1 root@m2 root@m3 --from "+first)
		l.isonomia(0, "context list", "10.20.0.2:7878", "10.20.0.3:7878")
		l.isonomia(0, "deploy --yes "+shop)
		front := l.awaitShop("0 sent")
		t.Logf("examples/shop answers %.1f s after the first command began", time.Since(began).Seconds())
		_, err := l.curl("-XPOST", front+"/order/2")
		l.check(err)
		l.awaitShop("1 sent")

		l.undisturbed(front, func() { l.upgrades(first, second) })

		for _, name := range l.names {
			l.on(name, "dpkg --verify isonomia | grep bin/ && exit 1; touch /run/before; systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot")
		}
		for _, name := range l.names {
			l.await(name, "test ! -e /run/before")
		}
		l.awaitShop("1 sent")
		l.members("0.2.0-dev")
	})
}

func (l *sshLab) refusals() {
	const add, block = "node add m1 m2 m3", "nft 'add table inet f; add chain inet f in { type filter hook input priority 0; }; add rule inet f in %s udp dport 7878 drop'"
	for _, fault := range []struct{ machine, make, mend, want string }{
		{"m3", `printf '#!/bin/sh\nexec setarch linux32 /bin/uname "$@"' >/usr/local/bin/uname; chmod +x /usr/local/bin/uname`, "rm /usr/local/bin/uname", "m3: wrong architecture"},
		{"m3", "mv /run/systemd/system /run/away", "mv /run/away /run/systemd/system", "m3: this machine does not run systemd"},
		{"m3", "hostname m2", "hostname m3", "m3: m2 is also the name of the node on m2"},
		{"m3", "mount -t tmpfs -o size=2m tmpfs /var/lib", "rmdir /var/lib/.iso* 2>&1 | grep -q 'No such'; umount /var/lib", "No space left"},
		{"m3", fmt.Sprintf(block, ""), "nft flush ruleset", "m1: this node gets no answer over UDP from 10.20.0.3:7878"},
		{"m1", fmt.Sprintf(block, "ip saddr "+ObserverHost), "nft flush ruleset", "this computer gets no answer over UDP from 10.20.0.1:7878"},
	} {
		l.on(fault.machine, fault.make)
		l.isonomia(1, add, "no machine was changed", fault.want)
		l.on(fault.machine, fault.mend)
		l.untouched(l.names...)
	}
	l.isonomia(3, "node add m1 ssh://m2:23", "no SSH connection", "Connection refused")
	cut := l.command("node add m1")
	cut.Env = []string{"CUT=m1"}
	l.expect(cut, 1, "damaged while it was copied")()
	l.withPasswords("node add --dry-run ann@m1 ann@m2", "wrong", "open sesame", "")
	l.untouched(l.names...)
}

// mixedInstallations has an archive, a package that is there already, starts that fail, and another cluster.
func (l *sshLab) mixedInstallations() {
	files := l.dist("0.1.0-dev", "deb tar.gz") + "/isonomia_0.1.0-dev_linux_" + runtime.GOARCH
	allow := l.beforeAgent("m1", "false")
	for _, format := range []string{".deb", ".tar.gz"} {
		l.isonomia(1, "node add one=m1 --from "+files+format, "The installation was undone")
		l.on("m1", "! find /var/lib/isonomia -type f ! -name lock | grep . && rm -r /var/lib/isonomia")
		l.untouched("m1")
	}
	allow()
	for _, n := range "12" { // a private network, to which the laptop has no route
		l.on("m"+string(n), "ip address add 10.30.0."+string(n)+"/24 dev eth0")
	}
	l.isonomia(0, "node add m1 --advertise m1=10.30.0.1 --recovery-key-file "+l.dir+"/safe.key --from "+files+".tar.gz", "safe.key", "logs in at 10.20.0.1:7878")

	l.check(os.Link(files+".deb", l.dir+"/m2/root/root/isonomia.deb"))
	l.on("m2", "dpkg -i isonomia.deb")
	l.isonomia(0, "node add -o ProxyJump=m1 m2", "using the installed package")
	l.on("m2", "test ! -e /usr/local/bin/isonomia; systemctl disable --now isonomia")
	l.isonomia(0, "node add m1 m2 --json", "m1: nothing to do", "m2: start")

	l.check(os.Link(release.Latest.Program(l.t), l.dir+"/m3/root/root/isonomia"))
	l.on("m3", `install isonomia /usr/local/bin; isonomia agent --print-unit | sed 's/^ExecStart=.*/& --bootstrap/' >/etc/systemd/system/isonomia.service; systemctl enable --now isonomia`)
	l.await("m3", "isonomia people invite kim --role admin >token")
	l.isonomia(1, "node add m3", "of another cluster")
	l.isonomia(1, "node upgrade m3", "of another cluster")
	l.isonomia(0, "login kim@10.20.0.3 --token-file "+l.dir+"/m3/root/root/token")
	l.isonomia(2, "node upgrade", "no SSH address is known for m3")
	l.isonomia(0, "node upgrade root@m3 --from "+l.program("0.2.0-dev"), "m3 is well")
}

func (l *sshLab) upgrades(first, second string) {
	l.isonomia(1, "node upgrade", "was installed by the package manager")
	allow := l.beforeAgent("m3", "isonomia version | grep ^isonomia.0.1")
	l.isonomia(1, "node upgrade m3 --from "+second, "The node runs version 0.1.0-dev, as before")
	allow()
	l.members("0.1.0-dev")
	l.isonomia(0, "node upgrade --from "+second)
	l.members("0.2.0-dev")
	l.isonomia(0, "node upgrade --from "+second, "m1 runs 0.2.0-dev already")
	l.isonomia(1, "node upgrade --from "+first, "would be a downgrade")
}

func (l *sshLab) curl(args ...string) (string, error) {
	return l.start(exec.Command("curl", append([]string{"--fail", "--fail-early", "-ksSm", "10", "--connect-to", fmt.Sprintf("shop.localhost::%s:", nodeAddress(1))}, args...)...))()
}

// awaitShop returns the URL of the shop once it shows a text.
func (l *sshLab) awaitShop(text string) string {
	Await(l.t, "the shop", labTimeout, func() error {
		if page, _ := l.curl(shopURL); !strings.Contains(page, text) {
			return errors.New(page)
		}
		return nil
	})
	return shopURL
}

// undisturbed checks that no request fails and no process of the shop changes while work runs.
func (l *sshLab) undisturbed(front string, work func()) {
	processes := func() (pids []string) {
		var status api.Status
		l.query("status --system shop", &status)
		for _, i := range status.Instances {
			pids = append(pids, fmt.Sprint(i.Service, "@", i.Node, ":", i.PID))
		}
		return pids
	}
	before := processes()
	ctx, stop := context.WithCancel(l.t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() {
		requests := 0
		for ; ctx.Err() == nil; requests += 10 {
			if out, err := l.curl("-H", "Connection: close", "-o", os.DevNull, front+"/?[1-10]"); err != nil {
				l.t.Errorf("after %d requests: %v: %s", requests, err, out)
				return
			}
		}
		l.t.Logf("%d requests, and none failed", requests)
	})
	work()
	if after := processes(); len(before) == 0 || !slices.Equal(before, after) {
		l.t.Errorf("the processes were %v, and are %v", before, after)
	}
}
