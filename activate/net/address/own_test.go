package address

import (
	"testing"

	"github.com/cilium/ebpf/asm"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestOwnOnOlderKernels: before Linux 6.4 the verifier refuses a program that stores a constant in what it was given.
func TestOwnOnOlderKernels(t *testing.T) {
	t.Parallel()
	g := giver{}
	defer g.close()
	if err := g.makeMaps(); err != nil {
		testkit.Missing(t, "no BPF here: %v", err)
	}
	for _, i := range g.exchange(nil, []Own{{Says: 80, Gets: 8080}}, true) {
		if i.OpCode.Class() == asm.StClass && i.Dst == asm.R6 {
			t.Errorf("%v", i)
		}
	}
}
