package acceptor

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestMain makes the test binary the acceptor too: `BINARY accept`.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "accept" {
		if err := Run(2, []string{"/bin/sh", "-c", `echo "began $REMOTE_ADDR"; read line; echo "$line"`}); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// TestRun: two connections are served at one time, a third one waits, and whoever is served when the acceptor is told to end is served to the end.
func TestRun(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	acceptor := exec.Command(os.Args[0], "accept")
	acceptor.ExtraFiles, acceptor.Stderr = []*os.File{f}, os.Stderr
	if err := acceptor.Start(); err != nil {
		t.Fatal(err)
	}
	f.Close()
	defer func() { _ = acceptor.Process.Kill() }()
	calls := make([]*net.TCPConn, 3)
	began := func(i int, wait time.Duration) bool {
		_ = calls[i].SetReadDeadline(time.Now().Add(wait))
		line := make([]byte, len("began 127.0.0.1\n"))
		_, err := io.ReadFull(calls[i], line)
		return err == nil && string(line) == "began 127.0.0.1\n"
	}
	for i := range calls {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		calls[i] = c.(*net.TCPConn)
		if i < 2 && !began(i, time.Minute) {
			t.Fatalf("call %d is not served", i)
		}
	}
	if began(2, 50*time.Millisecond) {
		t.Error("three calls are served at one time")
	}
	end := func(i int) {
		fmt.Fprintf(calls[i], "bye %d\n", i)
		_ = calls[i].SetReadDeadline(time.Now().Add(time.Minute))
		if rest, err := io.ReadAll(calls[i]); err != nil || !strings.HasSuffix(string(rest), fmt.Sprintf("bye %d\n", i)) {
			t.Errorf("call %d ended with %q, %v", i, rest, err)
		}
	}
	end(0)
	if !began(2, time.Minute) {
		t.Error("the third call is not served after the first")
	}
	if err := acceptor.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	var both sync.WaitGroup
	both.Go(func() { end(1) })
	both.Go(func() { end(2) })
	both.Wait()
	if err := acceptor.Wait(); err != nil {
		t.Errorf("the acceptor ended with %v", err)
	}
}
