package agent

import (
	"errors"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIDsOfTheMachine(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root gives ids to services")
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

func TestFormerOwnerOfAnID(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root gives ids to services")
	}
	i := &instances{dir: paths(t.TempDir())}
	want := map[string]int{i.dir.state("former", "web"): parked.UID, i.dir.state("own", "web"): 70000}
	for dir := range want {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, 70000, 70000)); err != nil {
			t.Fatal(err)
		}
	}
	if err := i.parkFormer(t.Context(), &state.State{}, state.Instance{InstanceSpec: state.InstanceSpec{System: "own", Spec: state.Spec{UID: 70000}}}); err != nil {
		t.Fatal(err)
	}
	for dir, uid := range want {
		if o, err := statedir.OwnerAt(dir); err != nil || o.UID != uid {
			t.Errorf("%s belongs to %v: %v", dir, o, err)
		}
	}
}
