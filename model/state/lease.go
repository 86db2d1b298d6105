package state

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// An exclusive instance runs under its node's lease of a few seconds, which ends when the node is fenced. Since Version 6, a node can hold a longer
// lease for a service, during which no other node starts that service. So a short outage of the cluster stops no service.
//
// Only the holder changes a lease's duration (term). It logs a longer term before it relies on it, and obeys a shorter term before it logs it. So the
// term in State is never shorter than the term that the holder obeys.

// Unlimited is the duration of a lease that never expires. The service keeps running without a leader, and only the lease's holder or a user ends the
// lease. The manual describes such a service as having no lease.
const Unlimited time.Duration = math.MaxInt64

// LeasePolicy has the lease settings that the model requests for an exclusive service.
type LeasePolicy struct {
	Term time.Duration `cbor:"1,keyasint,omitempty"` // lease duration; 0 if the service is no longer deployed
	// Group is equal for services that use the same files. Such services fail over together.
	Group string `cbor:"2,keyasint,omitempty"`
}

// Lease says which node may run an exclusive service, and for how long after that node was fenced.
type Lease struct {
	Wanted LeasePolicy   `cbor:"1,keyasint"`
	Holder string        `cbor:"2,keyasint,omitempty"` // node id; empty if no node holds the lease
	Term   time.Duration `cbor:"3,keyasint,omitempty"`
	// Expired is set once the lease's term has passed. A holder that returns before another node has taken over keeps the lease.
	Expired bool   `cbor:"4,keyasint,omitempty"`
	Index   uint64 `cbor:"5,keyasint"` // log index of the last change of Holder or Term
}

// TermOf returns the duration for which node holds the lease, or 0 if it is not the holder.
func (l Lease) TermOf(node string) time.Duration {
	if l.Holder != node {
		return 0
	}
	return l.Term
}

// Binds reports whether the lease is held and has not expired, so that its holder may still be running the service.
func (l Lease) Binds() bool { return l.Holder != "" && !l.Expired }

// LeaseKey returns the key of a service in State.Leases.
func LeaseKey(system, service string) string { return system + "/" + service }

// SplitLeaseKey is the inverse of LeaseKey.
func SplitLeaseKey(key string) (system, service string) {
	system, service, _ = strings.Cut(key, "/")
	return system, service
}

// LeaseKey returns the key of the instance's service in State.Leases.
func (r InstanceSpec) LeaseKey() string { return LeaseKey(r.System, r.Service) }

// Leased reports whether the instance runs under a limited lease, and so stops if its node cannot reach the leader for too long.
func Leased(s *State, r Instance) bool {
	return r.Exclusive && s.Leases.At(r.LeaseKey()).TermOf(r.Node) != Unlimited
}

// LeaseGroup returns the keys of all leases that fail over together with the given lease, including key itself.
func (s *State) LeaseGroup(key string) (keys []string) {
	system, _ := SplitLeaseKey(key)
	group := s.Leases.At(key).Wanted.Group
	if group == "" {
		return []string{key}
	}
	for k, l := range s.Leases.Refs(LeaseKey(system, "")) {
		if l.Wanted.Group == group {
			keys = append(keys, k)
		}
	}
	return keys
}

// BindingTerm returns the longest unexpired lease that node holds for a service or any service in its group, or 0 if it holds none.
func BindingTerm(s *State, key, node string) (term time.Duration) {
	for _, k := range s.LeaseGroup(key) {
		if l := s.Leases.At(k); l.Binds() {
			term = max(term, l.TermOf(node))
		}
	}
	return term
}

// AwaitsExpiry reports whether node holds a time-limited lease that has not expired yet.
func AwaitsExpiry(s *State, node string) bool {
	for _, l := range s.Leases.Refs("") {
		if l.Holder == node && l.Binds() && l.Term != Unlimited {
			return true
		}
	}
	return false
}

// MayAcquire reports whether r's node may take the lease of r's service. The instance must have started there with its data. Until then, the service
// can move elsewhere if the node fails.
func MayAcquire(s *State, r Instance) bool {
	switch {
	case !r.Exclusive || r.Phase != Active && !r.cycles():
		return false
	case r.Managed && s.Custody.At(r.CustodyKey()).Node != r.Node:
		return false
	}
	return noOtherHolder(s, r) == ""
}

// blockStartIfLeaseHeldElsewhere blocks the start of r while another node holds an unexpired lease for r's service.
func blockStartIfLeaseHeldElsewhere(s *State, r Instance) string {
	if l := s.Leases.At(r.LeaseKey()); l.Binds() && l.Holder != r.Node {
		return fmt.Sprintf("%s on %s may still be running", r.Service, s.NodeName(l.Holder))
	}
	return ""
}

// SetLeasePolicies is the command that sets the wanted settings of leases, by lease key. It does not change the duration of a held lease.
type SetLeasePolicies struct {
	Policies map[string]LeasePolicy `cbor:"1,keyasint"`
}

// HoldLeases is the command with which a node acquires, changes or releases leases. Either all items are applied, or none.
type HoldLeases struct {
	Node  string      `cbor:"1,keyasint"`
	Epoch uint64      `cbor:"2,keyasint"`
	Items []HeldLease `cbor:"3,keyasint"`
}

// HeldLease is one item of HoldLeases: a lease and its new duration.
type HeldLease struct {
	Key  string        `cbor:"1,keyasint"`
	Base uint64        `cbor:"2,keyasint"` // must equal Lease.Index, so that a delayed command cannot shorten a newer lease
	Term time.Duration `cbor:"3,keyasint"` // the lease's new duration; 0 releases the lease
}

// ExpireLeases records that a node has been fenced for at least Term, so its leases of that duration or less have expired.
type ExpireLeases struct {
	Node  string        `cbor:"1,keyasint"`
	Epoch uint64        `cbor:"2,keyasint"`
	Term  time.Duration `cbor:"3,keyasint"`
}

func (SetLeasePolicies) command() {}
func (HoldLeases) command()       {}
func (ExpireLeases) command()     {}

func (t *tx) setLeasePolicies(c SetLeasePolicies) Result {
	if t.s.Version < thirdRelease {
		return refuse(ErrInvalid, "every node must be upgraded first")
	}
	for _, key := range SortedKeys(c.Policies) {
		l, known := t.s.Leases.Get(key)
		if !known {
			l.Index = t.index
		}
		l.Wanted = c.Policies[key]
		putLease(t.s, key, l)
	}
	return Result{}
}

func (t *tx) acquireOrReleaseLeases(c HoldLeases) Result {
	n, refused := upIn(t.s, c.Node, c.Epoch)
	if refused.Code != OK {
		return refused
	}
	mayAcquire := func(r Instance) bool { return r.Node == n.ID && MayAcquire(t.s, r) }
	for _, item := range c.Items {
		l, known := t.s.Leases.Get(item.Key)
		switch {
		case !known || l.Index != item.Base:
			return refuse(ErrStale, "the lease of %.130q has changed", item.Key)
		case item.Term < 0 || !n.Server && item.Term > max(l.Wanted.Term, l.TermOf(n.ID)): // a manager may hold a longer lease, because it may be the only voter
			return refuse(ErrDenied, "the model of %s allows no such lease", item.Key)
		case l.Holder != n.ID && !slices.ContainsFunc(t.s.ServiceInstances(SplitLeaseKey(item.Key)), mayAcquire):
			return refuse(ErrGate, "%s does not run on %s", item.Key, n.Name)
		}
	}
	for _, item := range c.Items {
		t.setLeaseHolder(item.Key, n.ID, item.Term)
	}
	return Result{}
}

func (t *tx) expireLeases(c ExpireLeases) Result {
	n, refused := downIn(t.s, c.Node, c.Epoch)
	switch {
	case refused.Code != OK:
		return refused
	case !n.Fenced:
		return refuse(ErrEpoch, "node %s is not fenced", n.Name)
	}
	expireLeasesUpToDuration(t.s, n.ID, c.Term)
	return Result{}
}

// expireLeasesUpToDuration marks a node's leases as expired if they last at most term, and as unexpired otherwise. An unlimited lease never expires.
func expireLeasesUpToDuration(s *State, node string, term time.Duration) {
	for key, l := range s.Leases.All() {
		if l.Holder == node {
			l.Expired = l.Term <= term && l.Term != Unlimited
			putLease(s, key, l)
		}
	}
}

// setLeaseHolder gives a lease to a node. A term of 0 releases the lease.
func (t *tx) setLeaseHolder(key, node string, term time.Duration) {
	l := Lease{Wanted: t.s.Leases.At(key).Wanted, Index: t.index}
	if term > 0 {
		l.Holder, l.Term = node, term
	}
	putLease(t.s, key, l)
}

func (t *tx) revokeLeases(node string, keys ...string) {
	for _, key := range keys {
		if t.s.Leases.At(key).Holder == node {
			t.setLeaseHolder(key, "", 0)
		}
	}
}

// revokeExpiredLease ends the expired lease of r's service when r starts to take over, so that the old holder does not resume.
func (t *tx) revokeExpiredLease(r Instance) {
	if l := t.s.Leases.At(r.LeaseKey()); l.Expired && (r.Phase == Starting || r.Phase == Restoring) {
		t.revokeLeases(l.Holder, r.LeaseKey())
	}
}

// revokeLeaseAfterFinalSnapshot ends the lease of a service whose final snapshot has become the authoritative copy. The node marked the data on its
// disk before taking that snapshot, so it will not restart the service by itself.
func (t *tx) revokeLeaseAfterFinalSnapshot(r Instance) {
	if t.s.Custody.At(r.CustodyKey()).Node != r.Node {
		t.revokeLeases(r.Node, r.LeaseKey())
	}
}

func putLease(s *State, key string, l Lease) {
	if l.Holder == "" && l.Wanted.Term == 0 {
		s.Leases = s.Leases.Delete(key)
	} else {
		s.Leases = s.Leases.Set(key, l)
	}
}
