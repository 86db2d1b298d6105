//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestDriverOnDRBD runs the driver's contract, which make test runs on the fake, with both ends in one guest.
//
//soak:kernel
func TestDriverOnDRBD(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "")
	c := New(t, 1, WithGuests(1, 1024))
	r := runPackageTestsOn(t, c.Node(0), "../activate/mirror/drbd", "-drbd")
	says(t, r, 0, "--- PASS: TestContract", "--- PASS: TestOnlyRootReachesThePort")
	t.Log(r.Stdout)
}

// runPackageTestsOn compiles the tests of a package here, and runs them on a guest.
func runPackageTestsOn(t *testing.T, guest *Node, dir string, flags ...string) Result {
	t.Helper()
	name := filepath.Base(dir) + ".test"
	compile := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-o", filepath.Join(guest.c.bin, name), dir)
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return guest.Exec(t.Context(), "/usr/bin/env", append([]string{"TMPDIR=/var/tmp", binDir + "/" + name, "-test.v"}, flags...)...)
}

// TestMirrorSetUp_Long: a mirror is refused until two nodes have DRBD, and a node that is removed keeps nothing of it in its kernel.
func TestMirrorSetUp_Long(t *testing.T) {
	t.Parallel()
	c := New(t, 2, WithFakeDRBD())
	first := c.Node(0)
	second := c.Node(1)
	module := second.machine.etc + fakeDRBDDir + "/proc/drbd"
	succeeded(t, os.Rename(module, module+".away"))
	c.Start()
	c.AwaitMembers(2)

	model := t.TempDir()
	succeeded(t, os.WriteFile(model+"/services.hcl", []byte("service \"db\" {\n type = \"sqlite-database\"\n state { mirror = true }\n}\n"), 0o644))
	says(t, first.DeployDir(model), 1, "n2: the node's kernel", "lacks the module drbd")
	awaitFindings(t, second, doctorCommand+"--data "+dataDir, "note mirror")

	succeeded(t, os.Rename(module+".away", module))
	deployed(t, first.DeployDir(model))
	awaitFindings(t, second, doctorCommand+"--data "+dataDir, "ok mirror")
	Await(t, "a mirror in sync", smokeTimeout, func() error {
		if status, err := first.Status(); err != nil || len(status.Replicas) != 1 || status.Replicas[0].Status != "sync" {
			return fmt.Errorf("%+v: %w", status.Replicas, err)
		}
		return nil
	})

	deployed(t, cli(t, first, "remove", second.Name, "--yes"))
	Await(t, "the end of the device, its mount and its processes", smokeTimeout, func() error {
		const root = etcDir + fakeDRBDDir
		left := second.Exec(t.Context(), "/bin/sh", "-c", "grep -hs -e cs: -e @mirror -e isonomia- "+root+"/proc/drbd /proc/*/comm; grep @mirror /proc/mounts; ls "+root+"/run/isonomia-drbd")
		if left.Stdout != "" {
			return fmt.Errorf("left: %s", left.Stdout)
		}
		return left.Failure()
	})
	second.AwaitExit(smokeTimeout)

	// The primary holds its writes from the loss of the copy until its agent lets it go on alone. Nothing that waits for them can end before that.
	Await(t, "writes on the node that is left", smokeTimeout, func() error {
		if devices, err := os.ReadFile(first.machine.etc + fakeDRBDDir + "/proc/drbd"); err != nil || !strings.Contains(string(devices), "ro:Primary/Unknown ds:UpToDate/DUnknown C r-") {
			return fmt.Errorf("%s: %w", devices, err)
		}
		return nil
	})
}
