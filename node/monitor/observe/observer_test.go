package observe

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
)

func TestNodeObservesOnlyItself(t *testing.T) {
	t.Parallel()
	own := state.InstanceKey("w", "a")
	got := ownedBy("w", map[string]agent.Observation{own: {PID: 1}, state.InstanceKey("w2", "a"): {Trouble: "forged"}})
	if len(got) != 1 || got[own].PID != 1 {
		t.Errorf("%+v", got)
	}
}
