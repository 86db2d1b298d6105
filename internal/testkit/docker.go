package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// Docker starts a Docker daemon for one test, and returns a function that runs the command docker with it. The daemon has a network, mounts and
// processes of its own; it shares the machine's control groups. The test is skipped without root or dockerd.
func Docker(t testing.TB) (docker func(args ...string)) {
	t.Helper()
	NeedNamespaces(t)
	NeedPrograms(t, "dockerd")
	dir := OpenDir(t)
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	host := "unix://" + filepath.Join(dir, "socket")
	daemon := exec.Command("sh", "-ec", `mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs tmpfs /run
dockerd --host "$0" --data-root "$1/data" --iptables=false --bridge=none`, host, dir)
	daemon.Stdout, daemon.Stderr = log, log
	daemon.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID}
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = daemon.Process.Kill() // and with it all processes of its namespace
		_ = daemon.Wait()
	})
	fails := func(args ...string) string {
		out, err := exec.Command("docker", append([]string{"--host", host}, args...)...).CombinedOutput()
		if err == nil {
			return ""
		}
		said, _ := os.ReadFile(log.Name())
		return err.Error() + ": " + string(out) + string(said)
	}
	Await(t, time.Minute, "dockerd", func() string { return fails("version") })
	return func(args ...string) {
		t.Helper()
		if why := fails(args...); why != "" {
			t.Fatalf("docker %q: %s", args, why)
		}
	}
}
