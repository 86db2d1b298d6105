//go:build linux

package testcluster

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/qemu"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestContainerNetworkOnStockKernels runs the tests of the gateway and its switch on Debian's kernels, whose verifiers judge the BPF programs. Then a
// project runs there behind ufw.
//
//soak:kernel
func TestContainerNetworkOnStockKernels(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "") // emulation is slow enough
	needs(t, "/bin/busybox")
	for _, release := range []qemu.Release{qemu.Debian12, qemu.Debian13} {
		t.Run(string(release), func(t *testing.T) {
			c := Start(t, 1, WithGuests(1, 1024), WithGuestRelease(0, release))
			t.Log(c.Node(0).Exec(t.Context(), "/bin/uname", "-r").Stdout)
			r := runPackageTestsOn(t, c.Node(0), "../activate/net/gateway")
			says(t, r, 0, "--- PASS: TestConnectionsStayWithTheirInstanceInAnUpdate", "--- PASS: TestDatagramsBetweenContainers")
			projectBehindUFW(t, c.Node(0))
		})
	}
}

func projectBehindUFW(t *testing.T, n *Node) {
	network := func() string {
		r := n.Exec(t.Context(), "/bin/sh", "-ec", `ip -br link; ip -4 route show table all; ip rule; iptables-save | sed '/^#/d; s/\[.*\]//'`)
		succeeded(t, r.Failure())
		return r.Stdout
	}
	deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", "ufw allow 22/tcp; ufw --force enable"))
	before := network()

	p := newComposeProject(t, n, "shop")
	deployed(t, p.up(composeService("web", "", "networks: [back]")+composeService("db", "", "networks: [back]")+composeService("other", "", "networks: [front]")+
		"networks: {front: , back: }\n"))
	connect := func(from, host, port string) Result { return p.cli("exec", from, "busybox", "nc", host, port) }
	says(t, p.cli("exec", "web", "busybox", "wget", "-Y", "off", "-qO-", "http://db/hostname"), 0, "db")
	says(t, connect("other", strings.TrimSpace(p.cli("exec", "db", "hostname", "-i").Stdout), "80"), 1, "refused")
	says(t, connect("web", n.Address().String(), "22"), 1, "refused")
	if log := p.cli("logs", "--verbose").Stdout; strings.Contains(log, "connections to other containers are slow") {
		t.Errorf("the kernel has refused the switch:\n%s", log)
	}
	if after := network(); after != before {
		t.Errorf("the machine's network was\n%s\nand is\n%s", before, after)
	}
}
