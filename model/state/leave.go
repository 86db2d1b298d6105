package state

import "fmt"

// MayLeave returns why a node cannot leave the cluster yet; "" if it can. It must run nothing, hold no state, and not
// be the only holder of a snapshot. A drain achieves that, except for the data in UnusedOn.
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
	inCatalogue := s.AllCopies("").Where(func(x Copy) bool { return x.Kind != CopyBackup })
	for _, x := range inCatalogue.LostWithout(On(node)) {
		system, service, _ := SplitCustodyKey(x.Component)
		if x.Kind == CopySnapshot {
			return fmt.Sprintf("no other node that is up has snapshot %d of %s", x.Snapshot.Generation, service)
		}
		if loss, awaited := s.AwaitedLoss(x.Component, node); awaited && !loss.Dismissed {
			return fmt.Sprintf("its old copy of %s (system %s) is not saved yet", service, system)
		}
	}
	for id, n := range s.Nodes.All() {
		if id != node && !n.Left && !n.Down {
			return ""
		}
	}
	return "no other node is up"
}
