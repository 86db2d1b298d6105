package unixnet

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestMain plays a program that connects to a socket and stays until its input ends.
func TestMain(m *testing.M) {
	if path := os.Getenv("UNIXNET_CONNECT"); path != "" {
		if c, err := net.Dial("unix", path); err == nil {
			defer c.Close()
			_, _ = os.Stdin.Read(make([]byte, 1))
		}
		return
	}
	os.Exit(m.Run())
}

func TestPeerIsKnownByItsDescent(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	testkit.Check(t, err)
	defer l.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "UNIXNET_CONNECT="+path)
	in, err := cmd.StdinPipe()
	testkit.Check(t, err)
	testkit.Check(t, cmd.Start())
	c, err := l.AcceptUnix()
	testkit.Check(t, err)
	defer c.Close()
	p, err := PeerOf(c)
	if err != nil || p.PID != cmd.Process.Pid || p.UID != os.Geteuid() {
		t.Fatalf("%+v, %v; the program is %d", p, err, cmd.Process.Pid)
	}
	defer p.Close()
	if below, err := p.Below(os.Getpid()); err != nil || !below {
		t.Errorf("below this process: %v, %v", below, err)
	}
	if below, err := p.Below(p.PID); err != nil || below {
		t.Errorf("below itself: %v, %v", below, err)
	}
	in.Close()
	testkit.Check(t, cmd.Wait())
	if below, err := p.Below(os.Getpid()); err == nil {
		t.Errorf("of a process that has ended something is known: %v", below)
	}
}
