package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Leases and fencing: an exclusive instance runs on a node only while the node has a lease. The node renews it with the
// leader every LeaseEvery. It lasts for LeaseTTL from the request, on a clock that keeps running during suspend. The
// node's keeper ends exclusive processes before the lease expires. FenceAfter after a node was marked down, the leader
// may declare that the lease is over (C. Gray, D. Cheriton: Leases, SOSP 1989). A state.Lease extends it for one service.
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

// Extension returns by how much a lease of the given term delays the stop signal and the kill of a service. The holder
// counts a tenth less than the leader, for the drift of clocks. The stop has the service's grace time, unless that
// would take more than half of the extension.
func Extension(term, grace time.Duration) (stop, kill time.Duration) {
	if term == state.Unlimited {
		return term, term
	}
	kill = term / 11 * 10
	return kill - min(max(grace-(LeaseTerm-LeaseKill), 0), kill/2), kill
}

// MayRun reports whether the node's leases allow an instance to run now. Only exclusive instances need one.
func MayRun(s *state.State, r state.InstanceSpec, own Own) bool {
	if !r.Exclusive {
		return true
	}
	term, revoked := own.Permits.Term(s, r.Node, r.LeaseKey())
	stop, _ := Extension(term, cmp.Or(r.Spec.Grace, types.Grace))
	promised := (r.IsReplicable() || r.Mirrored) && own.Promised[r.FailoverKey()]
	return !revoked && (own.Leased || promised || term == state.Unlimited || own.Lapsed > 0 && own.Lapsed < stop)
}

// NeedLease reports whether anything runs on the node, or is to run there, that ends with the node's own lease or some time after it.
func (all Permits) NeedLease(s *state.State, node string) bool {
	for key := range all {
		if term, _ := all.Term(s, node, key); term != state.Unlimited {
			return true
		}
	}
	for _, r := range s.Instances.Refs(node + "/") {
		if r.Exclusive && (!r.Obsolete || r.Phase.Alive()) && !r.IsSaver() && all[r.LeaseKey()].Term == 0 {
			return true
		}
	}
	return false
}

// CanLease returns why the leader must refuse a lease that a node requests for an epoch; "" if it may grant it.
func CanLease(s *state.State, node string, epoch uint64) string {
	switch n, member := s.Nodes.Get(node); {
	case !member:
		return "the node is not a member of the cluster"
	case n.Down:
		return "the node is marked down"
	case n.Epoch != epoch:
		return fmt.Sprintf("the request is out of date, because the node went offline or came back online in the meantime (epoch %d)", n.Epoch)
	}
	return ""
}

// leasePolicies tells the nodes which leases a system's model asks for. That depends on where its services could run, and on their replicas.
func (d *decision) leasePolicies(sys state.System, in state.Intent) {
	memo := "leases " + sys.Name
	d.next.Composed[memo] = d.nodesPrint(sys)
	for _, all := range d.s.Replication.Prefix(sys.Name + "/") {
		d.next.Composed[memo] += fmt.Sprint(" ", all.Revision)
	}
	if d.old.Composed[memo] == d.next.Composed[memo] {
		return
	}
	changes := plan.LeaseChanges(d.v.parser(), d.s, in)
	for keys := range slices.Chunk(state.SortedKeys(changes), maxLeaseChanges) {
		cmd := state.SetLeasePolicies{Policies: map[string]state.LeasePolicy{}}
		for _, key := range keys {
			cmd.Policies[key] = changes[key]
		}
		d.cmds = append(d.cmds, cmd)
	}
}
