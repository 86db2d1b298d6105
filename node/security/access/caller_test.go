package access

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestAgentWithoutRootRefusesItsServices connects to its own socket, first as a child of the keeper. It changes the user of the
// whole process, and so cannot run in parallel.
func TestAgentWithoutRootRefusesItsServices(t *testing.T) {
	if os.Geteuid() == 0 {
		const nobody = 65534
		if err := syscall.Seteuid(nobody); err != nil {
			testkit.Missing(t, "cannot become another user: %v", err)
		}
		defer syscall.Seteuid(0)
	}
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	testkit.Check(t, err)
	defer syscall.Close(pair[1])
	file := os.NewFile(uintptr(pair[0]), "socket")
	defer file.Close()
	conn, err := net.FileConn(file)
	testkit.Check(t, err)
	defer conn.Close()
	for keeper, isService := range map[int]bool{os.Getppid(): true, os.Getpid(): false} {
		by := callerOf(OnSocket(func() int { return keeper })(t.Context(), conn))
		right, why := rightOf(by, &state.State{}, "", "")
		if (right == Nothing) != isService || strings.Contains(why, "belongs to a service") != isService {
			t.Errorf("a caller (of a service: %t) may %s: %s", isService, right, why)
		}
	}
}
