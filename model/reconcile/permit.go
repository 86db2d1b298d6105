package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Permit is a node's record on disk of a service lease that it holds. The node relies on a lease only as far as both its State and its permit allow,
// because its State may be out of date after a reboot.
type Permit struct {
	Term time.Duration
	// Mark is the Raft log index of the last step that saved or replaced the service's data, or gave it to another program. An older State must not
	// be used to decide what may run on the data.
	Mark uint64
}

// Permits has a node's on-disk records of the service leases that it holds, by state.LeaseKey.
type Permits map[string]Permit

// Term returns the lease term that the node must apply to a service; 0 means that only the node's own lease applies. revoked is true if the node must
// stop the service, because another node may have taken it over.
func (all Permits) Term(s *state.State, self, key string) (term time.Duration, revoked bool) {
	p, held := all[key]
	if !held || s.Index < p.Mark {
		return p.Term, false
	}
	logged := s.Leases.At(key).TermOf(self)
	return min(p.Term, logged), logged == 0
}

// Marks returns the keys of the on-disk lease records (permits) in which a node must store a Raft log index before a step runs: that of the step's
// claim, or else that of s. Waking an on-demand service and putting it to sleep need no such update.
func Marks(s *state.State, st Step) []string {
	r := s.Instances.At(st.Instance)
	switch {
	case !r.Exclusive && !r.Managed:
	case st.Kind == StepSave || st.Kind == StepRestore:
		return s.LeaseGroup(r.LeaseKey())
	case r.ServedIn != 0 && !r.Obsolete: // the instance merely resumes, so its lease record on disk needs no update
	case st.Kind == StepStart && !r.Slept, st.Kind == StepPrepare && r.Slept, st.Kind == StepStop && (r.Obsolete || r.Halted != ""):
		return []string{r.LeaseKey()}
	}
	return nil
}

const maxLeaseChanges = 1000

// LeaseChanges returns the command with which a node takes, changes or releases service leases, and the on-disk lease records (permits) to delete.
// The node shortens its records first, then proposes the command, and extends them once it is accepted.
//
// A sole voter needs no lease, because the cluster can decide nothing without it.
func LeaseChanges(s *state.State, self string, own Own, soleVoter bool) (cmd state.HoldLeases, drop []string) {
	cmd = state.HoldLeases{Node: self, Epoch: s.Nodes.At(self).Epoch}
	if s.Leases.Len()+len(own.Permits) == 0 {
		return cmd, nil
	}
	inUse, wanted := exclusiveServicesInUse(s, own), wantedLeaseDurations(s, self, soleVoter)
	for _, key := range state.SortedKeys(own.Permits) {
		if _, revoked := own.Permits.Term(s, self, key); revoked && !inUse(key) {
			drop = append(drop, key)
		}
	}
	for key, l := range s.Leases.Refs("") {
		logged, permit := l.TermOf(self), own.Permits[key]
		term, isWanted := wanted[key]
		_, revoked := own.Permits.Term(s, self, key)
		settled := term == logged && term == permit.Term
		if !settled && !revoked && s.Index >= permit.Mark && (isWanted || !inUse(key) && !hasLiveExclusiveInstance(s, self, key)) {
			cmd.Items = append(cmd.Items, state.HeldLease{Key: key, Base: l.Index, Term: term})
		}
	}
	cmd.Items = cmd.Items[:min(len(cmd.Items), maxLeaseChanges)]
	return cmd, drop
}

// wantedLeaseDurations returns the lease term that a node should hold for each of its exclusive services, by lease key.
func wantedLeaseDurations(s *state.State, self string, soleVoter bool) map[string]time.Duration {
	terms := map[string]time.Duration{}
	for _, r := range s.Instances.Refs(self + "/") {
		if !r.Exclusive {
			continue
		}
		l := s.Leases.At(r.LeaseKey())
		term := l.Wanted.Term
		if term == 0 && r.Carrier != "" && l.Holder == self { // an undeployed database keeps its server's lease duration until the database has stopped
			term = s.Leases.At(state.LeaseKeyOf(r.Carrier)).Wanted.Term
		}
		if term == 0 || !state.MayAcquire(s, *r) && (l.Holder != self || r.Obsolete) {
			continue
		}
		if soleVoter {
			term = state.Unlimited
		}
		if r.Phase != state.Sleeping || !canWakeOnAnyNode(s, *r, term) {
			terms[r.LeaseKey()] = term
		}
	}
	return terms
}

// canWakeOnAnyNode reports whether a sleeping instance is not tied to its node by data. A lease would then only delay its failover.
func canWakeOnAnyNode(s *state.State, r state.Instance, term time.Duration) bool {
	stateless := true
	for _, key := range s.LeaseGroup(r.LeaseKey()) {
		for _, c := range s.Custody.Prefix(key + "/") {
			if c.Node == r.Node {
				return false
			}
			stateless = false
		}
	}
	return !stateless || term != state.Unlimited
}

// hasLiveExclusiveInstance reports whether State lists a live exclusive instance of the service on this node, which the node may restart.
func hasLiveExclusiveInstance(s *state.State, self, key string) bool {
	return slices.ContainsFunc(s.ServiceInstances(state.SplitLeaseKey(key)), func(r state.Instance) bool {
		return r.Node == self && r.Exclusive && r.Phase.Alive()
	})
}

// exclusiveServicesInUse returns a function that reports whether an exclusive service runs on this node, or may be started by a step in progress.
func exclusiveServicesInUse(s *state.State, own Own) func(key string) bool {
	used, unknown := map[string]bool{}, false
	for key := range own.instancesInUse() {
		if r := s.Specs.Ref(key); r == nil {
			unknown = true
		} else if r.Exclusive {
			used[r.LeaseKey()] = true
		}
	}
	return func(key string) bool { return unknown || used[key] }
}
