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

func TestFirewallIsActiveIfItDropsInputByDefault(t *testing.T) {
	t.Parallel()
	testkit.NeedNamespaces(t)
	testkit.NeedPrograms(t, "nft")
	const input = "type filter hook input priority 0; "
	for chain, want := range map[string]bool{
		input + "policy drop;":                               true,
		input + "tcp dport 22 accept; counter reject;":       true,
		input + "tcp dport 23 drop;":                         false,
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
			if got := activeFirewall(t.Context(), enter); (got != "") != want {
				t.Errorf("%s: got %q", chain, got)
			}
			return nil
		})
		testkit.Check(t, err)
	}
}
