package reconcile

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Leases and fencing: an exclusive instance runs on a node only while the node has a lease. The node renews it with the
// leader every LeaseEvery. It lasts for LeaseTTL from the request, on a clock that keeps running during suspend. The
// node's keeper ends exclusive processes before the lease expires. FenceAfter after a node was marked down, the leader
// may declare that nothing exclusive runs there (C. Gray, D. Cheriton: Leases, SOSP 1989).
const (
	LeaseTTL   = 6 * time.Second
	LeaseEvery = 2 * time.Second
	// LeaseTerm is how long before the end of a lease exclusive processes are told to end, and LeaseKill when they are
	// killed.
	LeaseTerm = 1500 * time.Millisecond
	LeaseKill = 500 * time.Millisecond
	// FenceAfter allows for clocks that differ by a tenth.
	FenceAfter = LeaseTTL + LeaseTTL/10
)

// NeedsLease reports whether anything exclusive runs on the node or is to run there.
func NeedsLease(s *state.State, node string) bool {
	for _, r := range s.Instances.Prefix(node + "/") {
		if r.Exclusive && (!r.Obsolete || r.Phase.Alive()) && !r.IsSaver() {
			return true
		}
	}
	return false
}

// CanLease returns why the leader must refuse a lease that a node requests for an epoch; "" if it may grant it.
func CanLease(s *state.State, node string, epoch uint64) string {
	switch n, member := s.Nodes.Get(node); {
	case !member:
		return "it is no member"
	case n.Down:
		return "it is marked down"
	case n.Epoch != epoch:
		return fmt.Sprintf("it is in epoch %d", n.Epoch)
	}
	return ""
}
