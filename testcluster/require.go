//go:build linux

package testcluster

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// Packages are the Debian packages that clusters need beyond the base system.
var Packages = []string{"iproute2", "nftables"}

// Require skips the test with a reason if this machine cannot run clusters: not root, no namespaces, or one of Packages
// missing. With CI=true it fails instead, so that a run that tested nothing is not green.
func Require(t testing.TB) {
	t.Helper()
	if reason := missing(); reason != "" {
		testkit.Missing(t, "no test cluster here: %s", reason)
	}
}

// missing returns why this machine cannot run a cluster, or "".
func missing() string {
	if os.Geteuid() != 0 {
		return "making network namespaces needs root"
	}
	var programs []string
	for _, p := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(p); err != nil {
			programs = append(programs, p)
		}
	}
	if len(programs) > 0 {
		return "no " + strings.Join(programs, ", ") + ": apt-get install " + strings.Join(Packages, " ")
	}
	err := insideNew(unix.CLONE_NEWNET | unix.CLONE_NEWNS)
	if err != nil {
		return "making namespaces: " + err.Error()
	}
	return ""
}
