package cli

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A repeated drain has no plan, so only the status tells it which failure is that of its move.
func TestRepeatedDrainEndsIfItsMoveHasFailed(t *testing.T) {
	t.Parallel()
	leaving := api.Instance{Service: "db", Node: "n1", Obsolete: true}
	for name, c := range map[string]struct {
		arriving api.Instance
		ends     bool
	}{
		"no other node is left":  {api.Instance{Service: "db", Node: "n2", Phase: api.PhaseFailed, Retried: true}, true},
		"it is not yet retried":  {api.Instance{Service: "db", Node: "n2", Phase: api.PhaseFailed, MovingFrom: "n1"}, false},
		"it runs only once":      {api.Instance{Service: "db", Node: "n2", Phase: api.PhaseFailed}, true},
		"it is being restored":   {api.Instance{Service: "db", Node: "n2", Phase: api.PhaseRestoring, Retried: true}, false},
		"another service failed": {api.Instance{Service: "web", Node: "n2", Phase: api.PhaseFailed, Retried: true}, false},
	} {
		err := newDrainProgress("n1", nil).failedMove(api.Status{System: "shop", Instances: []api.Instance{leaving, c.arriving}})
		if (err != nil) != c.ends {
			t.Errorf("%s: %v", name, err)
		}
	}
}
