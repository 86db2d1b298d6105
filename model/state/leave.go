package state

import (
	"fmt"
	"slices"
)

// MayLeave returns why a node cannot leave the cluster yet; "" if it can. It must run nothing, hold no state, and not
// be the only holder of a snapshot. A drain achieves that, except for the states of services that are not deployed.
func MayLeave(s *State, node string) string {
	for _, r := range s.Instances.Prefix(node + "/") {
		if !r.Obsolete && r.Phase != Done || r.Phase.Alive() {
			return fmt.Sprintf("%s is still there (%s)", r.Service, r.Phase)
		}
	}
	for key, l := range s.Leases.Refs("") {
		if _, service := SplitLeaseKey(key); l.Holder == node {
			return service + " may still be running there"
		}
	}
	for key, c := range s.Custody.All() {
		if system, service, _ := SplitCustodyKey(key); c.Node == node {
			return fmt.Sprintf("the state of %s (system %s) is there", service, system)
		}
	}
	for _, snap := range s.Snapshots.All() {
		if slices.Contains(snap.Holders, node) && !HeldByOther(s, snap, node) {
			return fmt.Sprintf("no other node that is up has snapshot %d of %s", snap.Generation, snap.Service)
		}
	}
	for id, n := range s.Nodes.All() {
		if id != node && !n.Left && !n.Down {
			return ""
		}
	}
	return "no other node is up"
}
