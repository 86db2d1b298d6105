package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides when a mirror's two copies are compared, and which copy wins if a node cannot trust its own.

// CompareEvery is the time from the end of one comparison of a mirror's copies to the beginning of the next.
const CompareEvery = 7 * 24 * time.Hour

// DueComparison returns the replica with which the node of a mirror's primary should compare its disk now.
func DueComparison(s *state.State, component, self string, now time.Time) (replica state.Replica, due bool) {
	all := s.Replication.At(component)
	i := slices.IndexFunc(all.Replicas, func(x state.Replica) bool { return x.Status == state.Sync })
	if s.Version < state.ComparisonVersion || all.Primary != self || all.Failure != "" || i < 0 {
		return replica, false
	}
	return all.Replicas[i], now.Sub(all.Compared).Abs() >= CompareEvery // Abs, because a former primary's clock may have been far ahead
}

// YieldsToReplica reports whether a primary that cannot trust its disk hands the mirror over to a replica. The disk may have been restored from a
// hosting provider's snapshot, whereas an in-sync replica whose machine has stayed up has every write.
func YieldsToReplica(s *state.State, component string, own MirrorCopy, copies Copies) bool {
	if s.Version < state.ComparisonVersion || own.Partner != "" {
		return false
	}
	all := s.Replication.At(component)
	all.Cause = MirrorYields
	then := *s
	then.Replication = s.Replication.Set(component, all)
	isCurrent := func(node string) bool { return copies[node].Current }
	return MayDepose(&then, component) && slices.ContainsFunc(Successors(&then, component), isCurrent)
}
