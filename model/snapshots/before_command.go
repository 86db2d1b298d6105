package snapshots

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// CutBeforeCommand returns the snapshot group of r, with the other data that a one-off command in a new image endangers. Like the snapshots before an
// update, these push out none that a person or a schedule has asked for.
func CutBeforeCommand(s *state.State, r state.Instance, endangered map[string]state.SavedData, now time.Time) []CutPart {
	var with []string
	for _, mate := range CutMates(s, r) {
		if endangered[mate.CustodyKey()].Required {
			with = append(with, mate.Service)
		}
	}
	parts := AskedCut(s, r, with, now)
	for i := range parts {
		if parts[i].Wanted {
			parts[i].Kind = state.SnapshotIncidental
		}
	}
	return parts
}
