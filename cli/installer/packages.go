//go:build linux

package installer

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	apt = "apt-get"
	dnf = "dnf"
)

func packageManager() string { return firstInstalledProgram(apt, dnf) }

func firstInstalledProgram(names ...string) string {
	for _, name := range names {
		if _, err := exec.LookPath(name); err == nil {
			return name
		}
	}
	return ""
}

// installPackages installs packages of the Linux distribution. With apt, installed packages are not upgraded, which would restart their servers.
func installPackages(ctx context.Context, names []string) error {
	manager, args := packageManager(), []string{"install", "-qy"}
	var updateLog string
	if manager == apt {
		wait.Retry(ctx, commandTimeout, time.Second, func() bool { // retry, because a new machine's automatic updates often hold apt's lock
			updateLog, _ = runPackageManager(apt, "update", "-qq") // ignore the error: one broken package source may not matter
			return !strings.Contains(updateLog, "Could not get lock")
		})
		args = append(args, "--no-install-recommends", "--no-upgrade", "--no-remove", "-oAPT::Cmd::Pattern-Only=true",
			"-oDPkg::Lock::Timeout=300", "-oDPkg::Options::=--force-confold")
	}
	log, err := runPackageManager(manager, append(args, names...)...)
	if err != nil {
		return provision.Failf("check the package names, and that the machine can reach its distribution's package mirror", "%s could not install %s: %v\n%s",
			manager, strings.Join(names, ", "), err, strings.TrimSpace(words.Indent(updateLog+log, "| ")))
	}
	return nil
}

// runPackageManager runs a package manager without prompts, and returns its last lines. It has no timeout, because killing it would leave packages
// half installed.
func runPackageManager(program string, args ...string) (string, error) {
	const kept = 8
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1")
	out, err := cmd.CombinedOutput()
	lines := slices.Collect(strings.Lines(string(out)))
	return strings.Join(lines[max(0, len(lines)-kept):], ""), err
}
