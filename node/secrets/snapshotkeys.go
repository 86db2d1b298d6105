package secrets

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
)

// SnapshotKeys returns those keys of a component's snapshots that the managers' keys open. s may be another cluster's.
func SnapshotKeys(s *state.State, managers [][]byte, component string) (all [][32]byte) {
	for _, k := range s.Keys.At(component).Keys {
		if key := keyring.Keys(managers).Open(k.Managers, statePurpose(component, k.Number)); len(key) == 32 {
			all = append(all, [32]byte(key))
		}
	}
	return all
}
