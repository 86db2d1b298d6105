package machine

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestFirewallIsActiveIfItBlocksPorts(t *testing.T) {
	t.Parallel()
	testkit.NeedNamespaces(t)
	testkit.NeedPrograms(t, "nft")
	const input = "type filter hook input priority 0; "
	for chain, want := range map[string]bool{
		input + "policy drop;":                                  true,
		input + "tcp dport 22 accept; counter reject;":          true,
		input + "tcp dport 23 drop;":                            true,
		input + "ip saddr != 10.0.0.0/8 tcp dport 5432 reject;": true,
		input + "jump other;\n}\nchain other {\nreject":         true,
		input + "ip saddr 192.0.2.1 reject; ct state invalid drop; iifname eth0 drop; icmp type echo-request drop;": false,
		input + "\n}\nchain unused {\nreject":                false,
		"type filter hook forward priority 0; policy drop; ": false,
	} {
		err := ownthread.Run(func() error { // commands inherit the thread's network namespace
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				return err
			}
			nft := exec.CommandContext(t.Context(), "nft", "-f", "-")
			nft.Stdin = strings.NewReader("table inet test {\nchain rules {\n" + chain + "\n}\n}\n")
			if err := nft.Run(); err != nil {
				return err
			}
			namespace, err := os.Open("/proc/thread-self/ns/net")
			if err != nil {
				return err
			}
			defer namespace.Close()
			enter := func() error { return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET) }
			if got, _ := activeFirewall(t.Context(), enter); (got != "") != want {
				t.Errorf("%s: got %q", chain, got)
			}
			return nil
		})
		testkit.Check(t, err)
	}
}

func TestRulesOfIptables(t *testing.T) {
	t.Parallel()
	for listing, want := range map[string]bool{
		"-P INPUT DROP": true,
		"-P INPUT ACCEPT\n-A INPUT -p tcp -m tcp --dport 5432 -j REJECT --reject-with icmp-port-unreachable": true,
		"-A INPUT -j own\n-A own -j own\n-A own ! -s 10.0.0.0/8 -j DROP":                                     true,
		"-A INPUT -p tcp -j f2b-sshd\n-A f2b-sshd -s 192.0.2.1/32 -j REJECT":                                 false,
		"-P INPUT ACCEPT\n-P FORWARD DROP\n-A FORWARD -j DOCKER\n-A DOCKER -j DROP":                          false,
	} {
		if iptablesBlocks(listing) != want {
			t.Errorf("%q: want %v", listing, want)
		}
	}
}
