package reconcile

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IsRestoring reports whether any service of the system is being restored from a snapshot.
func IsRestoring(s *state.State, system string) bool {
	for _, r := range s.SystemInstances(system) {
		if r.Managed && s.Custody.At(r.CustodyKey()).Wanted != "" {
			return true
		}
	}
	return false
}

// IsBystander reports whether a snapshot taken now would fall during the restore of another service of the system (state.Snapshot.Bystander).
func IsBystander(s *state.State, component string) bool {
	system, _, _ := state.SplitCustodyKey(component)
	return s.Custody.At(component).Wanted == "" && IsRestoring(s, system)
}

// WhyAhead returns the reason to record for a snapshot that is taken just before a generation is deployed.
func WhyAhead(s *state.State, component string, generation uint64) string {
	if IsBystander(s, component) {
		return "ahead of another service's restore"
	}
	return fmt.Sprintf("ahead of generation %d", generation)
}

// NewestToRestore returns the snapshot that a restore uses if the user gives no number. It skips snapshots that were taken for the restore of another
// service, or else only the first of several restores would change anything.
func NewestToRestore(s *state.State, component string) (state.Snapshot, bool) {
	return s.NewestSnapshot(component, func(x state.Snapshot) bool { return x.Kind().RestoredByDefault() })
}

// MayOmit reports what may be skipped when a snapshot is loaded on a node, if it cannot be rebuilt from the rows. A move skips nothing, because its
// failure leaves the original data intact. Indexes and constraints are skipped only for a snapshot that is known to be bad, and never in an automatic
// take-over.
func MayOmit(s *state.State, node string, snap state.Snapshot) (derivedData, constraints bool) {
	c := s.Custody.At(snap.CustodyKey())
	if from, member := s.Nodes.Get(c.From); member && !from.Down && c.From != node {
		return false, false
	}
	return true, snap.Bad() && (!c.TakingOver() || c.Attempt.Manual)
}
