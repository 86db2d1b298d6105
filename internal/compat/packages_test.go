package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/testcluster"
)

// onMachine runs a script of testdata/systemd in dir, under a private systemd, with a throw-away /usr, /etc and /var/lib.
func onMachine(t *testing.T, dir, script string, args ...string) {
	t.Helper()
	testdata, err := filepath.Abs("testdata")
	testkit.Check(t, err)
	said, err := testkit.Systemd(t, fmt.Sprintf("cd %q && TESTDATA=%q bash %q %s && echo PASSED",
		dir, testdata, filepath.Join(testdata, "systemd", script), strings.Join(args, " ")))
	if err != nil || !strings.HasSuffix(said, "PASSED\n") {
		t.Fatalf("%v\n%s", err, said)
	}
}

// TestPackages_Long installs, deploys, upgrades, removes and installs again, with the real dpkg and rpm.
func TestPackages_Long(t *testing.T) {
	t.Parallel()
	testkit.NeedPrograms(t, "dpkg", "rpm")
	dir := t.TempDir()
	for _, version := range []string{"1.0.0-dev.9.gabc", "1.0.0"} {
		run(t, present, []string{"DEB_COMPRESSION=none", "RPM_COMPRESSION=zstd:1"}, "internal/packaging/pack", version, "linux/"+runtime.GOARCH, testcluster.Build(t), dir, "deb", "rpm")
	}
	for _, format := range []string{"deb", "rpm"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			onMachine(t, dir, "package.sh", format)
		})
	}
}

// TestPrintedUnits_Long gives systemd the units of --print-unit.
func TestPrintedUnits_Long(t *testing.T) {
	t.Parallel()
	onMachine(t, "/", "unit.sh", testcluster.Build(t))
}

func TestVersionsSort(t *testing.T) {
	t.Parallel()
	testkit.NeedPrograms(t, "dpkg")
	script, err := filepath.Abs(filepath.Join(present, "internal/packaging/version"))
	testkit.Check(t, err)
	const history = `git init -q
commit() { git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change; "$0"; }
tag() { git tag "$1"; "$0"; }
for i in 1 2 3 4 5 6 7 8 9 10; do commit; done
git tag very-good; commit; tag v0.1.0-rc.1; commit; tag v0.1.0-rc.2; tag v0.1.0; commit; tag v0.1.1`
	versions := strings.Fields(run(t, t.TempDir(), []string{"GIT_CONFIG_GLOBAL=" + os.DevNull}, "sh", "-ec", history, script))
	for i, later := range versions[1:] {
		if !semver.IsValid("v"+versions[i]) || semver.Compare("v"+versions[i], "v"+later) >= 0 {
			t.Errorf("%s does not sort before %s", versions[i], later)
		}
		run(t, ".", nil, "dpkg", "--compare-versions", strings.ReplaceAll(versions[i], "-", "~"), "lt", strings.ReplaceAll(later, "-", "~"))
	}
	if last := versions[len(versions)-1]; last != "0.1.1" {
		t.Errorf("tag v0.1.1 has version %s", last)
	}
}
