package agent

import (
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

func TestIDsOfTheMachine(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root gives ids to services")
	}
	const shadow, nobody = 42, 65534
	for id, free := range map[int]bool{shadow: false, 777: false, nobody: false, 70000: true} {
		if err := checkID(rights.Allowed{}, id); (err == nil) != free {
			t.Errorf("id %d: %v", id, err)
		}
		if err := checkID(rights.Allowed{Root: true}, id); err != nil {
			t.Errorf("id %d where root is allowed: %v", id, err)
		}
	}
}
