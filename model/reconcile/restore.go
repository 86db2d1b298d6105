package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IsRestoring reports whether the data of some service of a system are returning to a snapshot.
func IsRestoring(s *state.State, system string) bool {
	for _, r := range s.SystemInstances(system) {
		if r.Managed && s.Custody.At(r.CustodyKey()).Wanted != "" {
			return true
		}
	}
	return false
}

// IsBystander reports whether a snapshot of a component that is taken now is a state.Snapshot.Bystander.
func IsBystander(s *state.State, component string) bool {
	system, _, _ := state.SplitCustodyKey(component)
	return s.Version >= state.FallBackVersion && s.Custody.At(component).Wanted == "" && IsRestoring(s, system)
}

// WhyAhead returns the Why of a component's snapshot ahead of a generation.
func WhyAhead(s *state.State, component string, generation uint64) string {
	if IsBystander(s, component) {
		return "ahead of another service's restore"
	}
	return fmt.Sprintf("ahead of generation %d", generation)
}

// NewestToRestore returns the snapshot that a restore without a number means. It skips those that the restores of other
// services took: otherwise only the first of several restores would change anything.
func NewestToRestore(s *state.State, component string) (state.Snapshot, bool) {
	return s.NewestSnapshot(component, func(x state.Snapshot) bool { return !x.Bystander })
}
