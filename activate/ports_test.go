package activate

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"testing"
)

func TestEndedChildTakesNoPort(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.ExtraFiles = []*os.File{socket}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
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
