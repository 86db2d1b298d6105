package remotetest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	loopback     = "127.0.0.1"
	startTimeout = 3 * time.Minute
	logTailBytes = 2000 // how much of a server's log a failed test prints
)

// reservePort binds a free port without listening. The kernel then never assigns it automatically, but a server can still bind it explicitly.
func reservePort(t testing.TB) string {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { syscall.Close(fd) })
	must(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	must(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	address, err := syscall.Getsockname(fd)
	must(t, err)
	return strconv.Itoa(address.(*syscall.SockaddrInet4).Port)
}

// startServer runs a server in dir until the test ends, and waits until it listens.
func startServer(t testing.TB, dir, port string, env []string, program string, args ...string) {
	t.Helper()
	if _, err := os.Stat(program); err != nil {
		testkit.Missing(t, "%s is not installed; `make deps s3-servers` installs it", program)
	}
	log, err := os.Create(filepath.Join(dir, "server.log"))
	must(t, err)
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append([]string{"HOME=" + dir, "TMPDIR=" + dir}, env...), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread ends, so keep that thread
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		_ = cmd.Wait() // the server's log is more informative than its exit status
		log.Close()
		close(ended)
	}()
	must(t, <-started)
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-ended
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s said:\n%s", program, text[max(0, len(text)-logTailBytes):])
		}
	})
	testkit.Await(t, startTimeout, program+" listens", func() string {
		select {
		case <-ended:
			t.Fatalf("%s has ended", program)
		default:
		}
		conn, err := net.Dial("tcp", loopback+":"+port)
		if err != nil {
			return err.Error()
		}
		conn.Close()
		return ""
	})
}
