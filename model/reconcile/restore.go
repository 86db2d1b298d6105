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
	return s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Kind().RestoredByDefault() })
}

// MayOmit says what a load of a snapshot on a node may go without, if it cannot be built from the rows. A move omits
// nothing, because its failure leaves the state whole. Indexes and constraints go only from a snapshot that is known
// to be bad, and never in an automatic take-over.
func MayOmit(s *state.State, node string, snap state.Snapshot) (derivedData, constraints bool) {
	c := s.Custody.At(snap.CustodyKey())
	if from, member := s.Nodes.Get(c.From); member && !from.Down && c.From != node {
		return false, false
	}
	return true, snap.Bad() && (!c.TakingOver() || c.Attempt.Manual)
}
