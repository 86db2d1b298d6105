package testkit

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// boot is a script that starts a private systemd in new namespaces. That systemd runs one command and then exits.
const boot = `set -e
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/units /run/lock /run/systemd/system
for t in sysinit basic shutdown sockets timers paths; do printf '[Unit]\nDefaultDependencies=no\n' > /run/units/$t.target; done
printf '[Unit]\nDefaultDependencies=no\nWants=inside.service\n' > /run/units/default.target
cat > /run/units/inside.service <<END
[Unit]
DefaultDependencies=no
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
Environment=INSIDE=1 "TMPDIR=$TMPDIR" "PATH=$PATH"
ExecStart=/bin/sh $1/command
# What is left in this namespace goes at once: systemd would wait 90 s for it.
ExecStopPost=-/bin/sh -c 'kill -9 -1 2>/dev/null'
StandardOutput=file:$1/said
StandardError=inherit
TimeoutStartSec=120
END
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
export container=test SYSTEMD_UNIT_PATH=/run/units:/run/systemd/system
exec /lib/systemd/systemd --system --unit=default.target --show-status=no`

// Systemd runs a shell script as root under a private systemd, without a network, and returns its output. The script
// sees $INSIDE set.
func Systemd(t testing.TB, script string) (said string, err error) {
	t.Helper()
	NeedNamespaces(t)
	NeedPrograms(t, "/lib/systemd/systemd")
	dir, home := t.TempDir(), Cgroup(t) // systemd removes every empty control group that it sees, also those of other tests
	if err := os.WriteFile(filepath.Join(dir, "command"), []byte(script), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "timeout", "-k", "2", "150", "unshare", "-m", "-p", "-u", "-i", "-C", "-n", "--fork", "--kill-child", "sh", "-c", boot, "sh", dir)
	cmd.Env = append(os.Environ(), "TMPDIR="+OpenDir(t))
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(home.Fd())}
	out, err := cmd.CombinedOutput()
	inside, _ := os.ReadFile(filepath.Join(dir, "said"))
	return string(out) + string(inside), err
}

// Cgroup makes an empty control group of version 2 and returns its directory. The test's end removes it, with all groups below it.
func Cgroup(t testing.TB) *os.File {
	t.Helper()
	mount, err := exec.Command("findmnt", "--first-only", "--noheadings", "--types", "cgroup2", "--output", "TARGET").Output()
	if err != nil {
		Missing(t, "needs control groups of version 2")
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	_, below, _ := strings.Cut(string(own), "0::")
	dir, err := os.MkdirTemp(filepath.Join(strings.TrimSpace(string(mount)), strings.TrimSpace(below)), "test-")
	if err != nil {
		Missing(t, "needs the right to create control groups: %v", errors.Unwrap(err))
	}
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.Close()
		_ = exec.Command("find", dir, "-depth", "-type", "d", "-delete").Run() // a group with a dying process stays, and harms no other test
	})
	return f
}
