package process

import (
	"os"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestPortsOnAnAddressThatIsGone(t *testing.T) {
	t.Parallel()
	if on, _ := os.ReadFile("/proc/sys/net/ipv4/ip_nonlocal_bind"); strings.HasPrefix(string(on), "1") {
		t.Skip("this machine lets programs bind any address")
	}
	_, err := choosePorts(t.Context(), activate.Spec{Host: "203.0.113.77", Ports: map[string]int{"http": 8000}})
	if err == nil || !strings.Contains(err.Error(), "does not have the address 203.0.113.77") {
		t.Errorf("got %v", err)
	}
}
