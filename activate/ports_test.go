package activate

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestEndedChildTakesNoPort(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Check(t, err)
	defer l.Close()
	socket, err := l.File()
	testkit.Check(t, err)
	defer socket.Close()
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.ExtraFiles = []*os.File{socket}
	testkit.Check(t, child.Start())
	check := func(meanwhile func()) error {
		return CheckPort(t.Context(), "sql", "127.0.0.1", l.Addr().(*net.TCPAddr).Port, func(pid int) bool {
			meanwhile()
			return pid != child.Process.Pid
		})
	}
	if err := check(func() {}); !errors.As(err, new(*PortTakenError)) {
		t.Errorf("while an unknown process has the socket: %v", err)
	}
	if err := check(func() { child.Process.Kill(); child.Wait() }); err != nil {
		t.Errorf("when it ends during the check: %v", err)
	}
}
