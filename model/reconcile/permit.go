package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Permit is a node's durable record of a lease that it holds. The node relies on a lease only as far as both its State
// and its permit allow, because after a reboot its State may be an older one.
type Permit struct {
	Term time.Duration
	// Mark is the log index of the last claim that saved the service's data, replaced them, or gave them to another
	// program. A State from before that does not tell what may run on them.
	Mark uint64
}

// Permits are a node's permits, by state.LeaseKey.
type Permits map[string]Permit

// Term returns the term that the node obeys for a service; 0 = only the node's own lease. revoked says that the
// service must end there: another node may have taken over.
func (all Permits) Term(s *state.State, self, key string) (term time.Duration, revoked bool) {
	p, held := all[key]
	if !held || s.Index < p.Mark {
		return p.Term, false
	}
	logged := s.Leases.At(key).TermOf(self)
	return min(p.Term, logged), logged == 0
}

// Marks returns the keys of the permits that must be marked before a step acts: with the index of its claim, or
// else of s. Waking and falling asleep need no mark.
func Marks(s *state.State, st Step) []string {
	r := s.Instances.At(st.Instance)
	switch {
	case !r.Exclusive && !r.Managed:
	case st.Kind == StepSave || st.Kind == StepRestore:
		return s.LeaseGroup(r.LeaseKey())
	case r.ServedIn != 0 && !r.Obsolete: // it only goes on
	case st.Kind == StepStart && !r.Slept, st.Kind == StepPrepare && r.Slept, st.Kind == StepStop && (r.Obsolete || r.Halted != ""):
		return []string{r.LeaseKey()}
	}
	return nil
}

// maxLeaseChanges bounds the leases in one command.
const maxLeaseChanges = 1000

// LeaseChanges returns the leases that a node should take, change or give back. The node first lowers its permits to
// these terms, then proposes the command, and raises them once that is accepted. drop has the permits to delete.
//
// A sole voter needs no lease: nothing is decided without it.
func LeaseChanges(s *state.State, self string, own Own, soleVoter bool) (cmd state.HoldLeases, drop []string) {
	cmd = state.HoldLeases{Node: self, Epoch: s.Nodes.At(self).Epoch}
	if s.Leases.Len()+len(own.Permits) == 0 {
		return cmd, nil
	}
	inUse, wanted := servicesInUse(s, own), wantedTerms(s, self, soleVoter)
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
		if !settled && !revoked && s.Index >= permit.Mark && (isWanted || !inUse(key) && !stays(s, self, key)) {
			cmd.Items = append(cmd.Items, state.HeldLease{Key: key, Base: l.Index, Term: term})
		}
	}
	cmd.Items = cmd.Items[:min(len(cmd.Items), maxLeaseChanges)]
	return cmd, drop
}

// wantedTerms returns the terms for the services that are established on a node, by key.
func wantedTerms(s *state.State, self string, soleVoter bool) map[string]time.Duration {
	terms := map[string]time.Duration{}
	for _, r := range s.Instances.Refs(self + "/") {
		if !r.Exclusive {
			continue
		}
		l := s.Leases.At(r.LeaseKey())
		term := l.Wanted.Term
		if term == 0 && r.Carrier != "" && l.Holder == self { // it was undeployed, and binds its server until it has stopped
			term = s.Leases.At(state.LeaseKeyOf(r.Carrier)).Wanted.Term
		}
		if term == 0 || !state.MayAcquire(s, *r) && (l.Holder != self || r.Obsolete) {
			continue
		}
		if soleVoter {
			term = state.Unlimited
		}
		if r.Phase != state.Sleeping || !wakesAnywhere(s, *r, term) {
			terms[r.LeaseKey()] = term
		}
	}
	return terms
}

// wakesAnywhere reports whether no data tie a sleeping instance to its node. A lease would only delay its failover.
func wakesAnywhere(s *state.State, r state.Instance, term time.Duration) bool {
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

// stays reports whether State has an exclusive instance of a service alive on the node, which may be repaired there.
func stays(s *state.State, self, key string) bool {
	return slices.ContainsFunc(s.ServiceInstances(state.SplitLeaseKey(key)), func(r state.Instance) bool {
		return r.Node == self && r.Exclusive && r.Phase.Alive()
	})
}

// servicesInUse returns a test for whether an exclusive process of a service runs on the node, or a step may start one.
func servicesInUse(s *state.State, own Own) func(key string) bool {
	used, unknown := map[string]bool{}, false
	for key := range own.inUse() {
		if r := s.Specs.Ref(key); r == nil {
			unknown = true
		} else if r.Exclusive {
			used[r.LeaseKey()] = true
		}
	}
	return func(key string) bool { return unknown || used[key] }
}
