//go:build linux

package installer

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/internal/provision"
	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	apt = "apt-get"
	dnf = "dnf"
)

func packageManager() string { return firstProgram(apt, dnf) }

func firstProgram(names ...string) string {
	for _, name := range names {
		if _, err := exec.LookPath(name); err == nil {
			return name
		}
	}
	return ""
}

// installPackages adds packages of the distribution. With apt, those that are there keep their version, for an upgrade would
// restart their servers.
func installPackages(ctx context.Context, names []string) error {
	manager, args := packageManager(), []string{"install", "-qy"}
	var updateLog string
	if manager == apt {
		wait.Retry(ctx, commandTimeout, time.Second, func() bool { // a new machine often installs its updates at this time
			updateLog, _ = unattended(apt, "update", "-qq") // one broken source need not matter
			return !strings.Contains(updateLog, "Could not get lock")
		})
		args = append(args, "--no-install-recommends", "--no-upgrade", "--no-remove", "-oAPT::Cmd::Pattern-Only=true",
			"-oDPkg::Lock::Timeout=300", "-oDPkg::Options::=--force-confold")
	}
	log, err := unattended(manager, append(args, names...)...)
	if err != nil {
		return provision.Failf("check the package names, and that the machine can reach its distribution's package mirror", "%s could not install %s: %v\n%s",
			manager, strings.Join(names, ", "), err, strings.TrimSpace(words.Indent(updateLog+log, "| ")))
	}
	return nil
}

// unattended runs a package manager, and returns its last lines. There is no time limit: a kill would leave packages half installed.
func unattended(program string, args ...string) (string, error) {
	const kept = 8
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1")
	out, err := cmd.CombinedOutput()
	lines := slices.Collect(strings.Lines(string(out)))
	return strings.Join(lines[max(0, len(lines)-kept):], ""), err
}
