package testcluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const labTimeout = 5 * time.Minute

// sshLab has machines m1, m2... with systemd and sshd, and a laptop that has only the program. The switch is the laptop.
type sshLab struct {
	t     *testing.T
	dir   string
	net   *network
	names []string
	limit time.Duration // of one command
}

// labSSH stands before the real ssh. It notes its pid for each destination, and with $CUT ends its input early.
const labSSH = `#!/bin/sh
for word; do destination=$last last=$word; done
echo $$ >"$HOME/${destination##*/}.pid"
[ "$CUT" = "$destination" ] || exec /usr/bin/ssh -F "$HOME/config" "$@"
dd bs=64k count=50 status=none | /usr/bin/ssh -F "$HOME/config" "$@"
`

func newSSHLab(t *testing.T, machines int) *sshLab {
	Require(t)
	Build(t)
	needs(t, "/usr/bin/systemd-nspawn", "/usr/sbin/sshd", "/usr/bin/ssh", "/usr/bin/sudo")
	clusterAdmission.waitForCPUCapacity(t)
	l := &sshLab{t: t, dir: t.TempDir(), limit: labTimeout}
	var err error
	l.net, err = newNetwork(hostInit(t), os.Stderr)
	l.check(err)
	t.Cleanup(l.net.close)
	l.check(l.net.sw.setup(hostSetup{Hostname: "laptop", Hide: []string{"/var/lib"}}))
	l.check(exec.Command("ssh-keygen", "-qt", "ed25519", "-N", "", "-f", l.dir+"/key").Run())
	settings := fmt.Sprintf("User root\nIdentityFile %s/key\nUserKnownHostsFile %[1]s/known\nStrictHostKeyChecking accept-new\n", l.dir)
	for number := 1; number <= machines; number++ {
		settings += fmt.Sprintf("Host m%d\nHostName %s\n", number, nodeAddress(number))
		l.boot(number)
	}
	l.check(errors.Join(os.WriteFile(l.dir+"/config", []byte(settings), 0o600), writeProgram(l.dir+"/ssh", []byte(labSSH))))
	for _, name := range l.names {
		l.await(name, "true")
	}
	return l
}

func (l *sshLab) check(err error) {
	l.t.Helper()
	succeeded(l.t, err)
}

func (l *sshLab) boot(number int) {
	name, group := fmt.Sprint("m", number), testkit.Cgroup(l.t)
	h, err := startHost(hostInit(l.t), os.Stderr)
	l.check(err)
	var console boundedBuffer
	l.t.Cleanup(func() {
		if l.t.Failed() {
			journal, _ := l.try(name, "journalctl -u isonomia -n 30 -o cat")
			l.t.Logf("%s:\n%s%s", name, console.String(), journal)
		}
		h.kill()
	})
	l.check(l.net.attach(h, number, nodeAddress(number)))
	cmd := exec.Command("unshare", "--mount", "--cgroup", "--pid", "--fork", "sh", "testdata/nspawn.sh", filepath.Join(l.dir, name), name, l.dir+"/key")
	cmd.Stdout, cmd.Stderr = &console, &console
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}
	l.check(h.start(cmd, []space{spaceNet, spacePID}))
	go cmd.Wait()
	l.names = append(l.names, name)
}

// start runs a command on the laptop.
func (l *sshLab) start(cmd *exec.Cmd) (finish func() (string, error)) {
	var out boundedBuffer
	cmd.Env = append(cmd.Env, "HOME="+l.dir, "USER=kim", "PATH="+l.dir+":/usr/bin:/bin")
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = cmp.Or[io.Writer](cmd.Stdout, &out), cmp.Or[io.Writer](cmd.Stderr, &out), time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // ssh must not find the terminal of whoever runs the test
	l.check(l.net.sw.start(cmd, []space{spaceNet, spaceMount, spacePID}))
	limit := time.AfterFunc(l.limit, func() { cmd.Process.Kill() })
	return func() (string, error) {
		defer limit.Stop()
		err := cmd.Wait()
		return out.String(), err
	}
}

func (l *sshLab) command(line string) *exec.Cmd {
	return exec.Command(Build(l.t), strings.Fields(line)...)
}

// isonomia runs a command line, and checks its exit code and parts of its output.
func (l *sshLab) isonomia(code int, line string, want ...string) string {
	l.t.Helper()
	return l.expect(l.command(line), code, want...)()
}

func (l *sshLab) expect(cmd *exec.Cmd, code int, want ...string) (finish func() string) {
	began, ended := time.Now(), l.start(cmd)
	return func() string {
		l.t.Helper()
		out, _ := ended()
		l.t.Logf("isonomia %s (%.1f s)\n%s", strings.Join(cmd.Args[1:], " "), time.Since(began).Seconds(), out)
		if cmd.ProcessState.ExitCode() != code || slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(out, part) }) {
			l.t.Fatalf("%v, want %d and %q", cmd.ProcessState, code, want)
		}
		return out
	}
}

func (l *sshLab) query(line string, answer any) {
	l.t.Helper()
	cmd := l.command(line + " --json")
	cmd.Stderr = io.Discard
	out, err := l.start(cmd)()
	if err = cmp.Or(err, json.Unmarshal([]byte(out), answer)); err != nil {
		l.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

func (l *sshLab) try(name, script string) (string, error) {
	out, err := l.start(exec.Command("/usr/bin/ssh", "-F", l.dir+"/config", name, "set -e; "+script))()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s", name, script, err, out)
	}
	return out, err
}

// on runs a script as root of a machine.
func (l *sshLab) on(name, script string) {
	l.t.Helper()
	_, err := l.try(name, script)
	l.check(err)
}

func (l *sshLab) await(name, script string) {
	l.t.Helper()
	Await(l.t, name, labTimeout/2, func() error {
		_, err := l.try(name, script)
		return err
	})
}

// untouched checks that machines have nothing of Isonomia.
func (l *sshLab) untouched(names ...string) {
	l.t.Helper()
	for _, name := range names {
		l.await(name, `! find /etc /var/lib /usr/bin /usr/local/bin /usr/lib/systemd -name '*isonomia*' | grep .`)
	}
}

// beforeAgent has systemd run a script before each start of the agent. If that fails, so does the start.
func (l *sshLab) beforeAgent(name, script string) (remove func()) {
	const dir = "/run/systemd/system/isonomia.service.d"
	l.on(name, fmt.Sprintf(`mkdir %s; printf '[Service]\nExecStartPre=/bin/sh -c "%s"\n' >%[1]s/test.conf; systemctl daemon-reload`, dir, script))
	return func() { l.on(name, "rm -r "+dir+"; systemctl daemon-reload") }
}

// program returns the program with another version of the same length. That is much quicker than the linker.
func (l *sshLab) program(version string) string {
	content, err := os.ReadFile(Build(l.t))
	file := filepath.Join(l.dir, "isonomia-"+version)
	l.check(errors.Join(err, writeProgram(file, bytes.ReplaceAll(content, []byte("0.1.0-dev"), []byte(version)))))
	return file
}

// dist returns a directory like that of make dist.
func (l *sshLab) dist(version, formats string) string {
	dir := filepath.Join(l.dir, "dist-"+version)
	const script = `DEB_COMPRESSION=none ../internal/packaging/pack "$0" "$1" "$2" "$3" $4; cd "$3"; sha256sum isonomia_* >SHA256SUMS`
	if out, err := exec.Command("sh", "-ec", script, version, "linux/"+runtime.GOARCH, l.program(version), dir, formats).CombinedOutput(); err != nil {
		l.t.Fatalf("%v\n%s", err, out)
	}
	return dir
}
