package process

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestPortsOnAnAddressThatIsGone(t *testing.T) {
	t.Parallel()
	if on, _ := os.ReadFile("/proc/sys/net/ipv4/ip_nonlocal_bind"); strings.HasPrefix(string(on), "1") {
		t.Skip("this machine lets programs bind any address")
	}
	pool := portPool{taken: map[int]time.Time{}, outgoing: firstOutgoingPort()}
	_, err := pool.choose(t.Context(), activate.Spec{Host: "203.0.113.77", Ports: map[string]int{"http": 8000}})
	if err == nil || !strings.Contains(err.Error(), "does not have the address 203.0.113.77") {
		t.Errorf("got %v", err)
	}
}

func TestPortsWhenFewAreBelowTheEphemeralOnes(t *testing.T) {
	t.Parallel()
	pool := portPool{taken: map[int]time.Time{}, outgoing: firstInstancePort + 1}
	ports, err := pool.choose(t.Context(), activate.Spec{Host: ownHost(), Ports: map[string]int{"http": 8000, "admin": 8001}})
	if err != nil || ports["http"] == ports["admin"] {
		t.Errorf("got %v, %v", ports, err)
	}
}

// TestSleepersGetDifferentPorts arms instances, which bind nothing while they sleep. A second agent arms the second half.
func TestSleepersGetDifferentPorts(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	const each = 200
	for agent := range 2 {
		m := New(filepath.Join(r.dir, "marks"), r.keeper, r.log)
		var arms sync.WaitGroup
		for i := range each {
			in := r.instance(fmt.Sprint("s", agent*each+i), "/bin/true")
			in.Spec.Floating, in.Spec.Host = true, ownHost()
			in.Spec.Ports = map[string]int{"http": 8000, "admin": 8001, "metrics": 8002}
			arms.Go(func() {
				if err := m.Arm(t.Context(), in); err != nil {
					t.Error(err)
				}
			})
		}
		arms.Wait()
	}
	ports := map[int]bool{}
	for _, p := range r.observed() {
		for _, n := range p.Ports {
			ports[n] = true
		}
	}
	if want := 2 * each * 3; len(ports) != want {
		t.Errorf("the instances have %d different ports, want %d", len(ports), want)
	}
}
