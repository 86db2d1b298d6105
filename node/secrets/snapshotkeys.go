package secrets

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/trust"
)

// SnapshotKeys returns those keys of a component's snapshots that the managers' keys open. s may be another cluster's.
func SnapshotKeys(s *state.State, managers [][]byte, component string) (all [][32]byte) {
	for _, k := range s.Keys.At(component).Keys {
		if key := trust.DecryptWithAny(managers, k.Managers, statePurpose(component, k.Number)); len(key) == 32 {
			all = append(all, [32]byte(key))
		}
	}
	return all
}
