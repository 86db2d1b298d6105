package state

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// An exclusive instance runs under its node's lease of a few seconds, which is over once the node is fenced. Since
// Version 6 a node can hold a longer lease for a service, and no other node starts that service meanwhile. So a short
// outage of the cluster stops nothing.
//
// Only the holder changes a term. It logs a longer one before it relies on it, and obeys a shorter one before it logs
// it. So the term in State is never less than the one that the holder obeys.

// Unlimited is the term of a lease that needs no renewal. Its service runs without a leader, and only its holder or a
// person ends the lease. The manual says that such a service has no lease.
const Unlimited time.Duration = math.MaxInt64

// LeasePolicy is what the model of an exclusive service asks of its lease.
type LeasePolicy struct {
	Term time.Duration `cbor:"1,keyasint,omitempty"` // 0: the service is not deployed any more
	// Group is the same for services that work on the same files. They are taken over together.
	Group string `cbor:"2,keyasint,omitempty"`
}

// Lease says which node may run an exclusive service, and for how long after that node was fenced.
type Lease struct {
	Wanted LeasePolicy   `cbor:"1,keyasint"`
	Holder string        `cbor:"2,keyasint,omitempty"` // node id; "" = nobody
	Term   time.Duration `cbor:"3,keyasint,omitempty"`
	// Expired says that the term has passed. A holder that is back before another node took over keeps the lease.
	Expired bool   `cbor:"4,keyasint,omitempty"`
	Index   uint64 `cbor:"5,keyasint"` // log index of the last change of Holder or Term
}

// TermOf returns the term for which a node holds the lease; 0 if it does not.
func (l Lease) TermOf(node string) time.Duration {
	if l.Holder != node {
		return 0
	}
	return l.Term
}

// Binds reports whether the holder may be running the service.
func (l Lease) Binds() bool { return l.Holder != "" && !l.Expired }

// LeaseKey returns the key of a service in State.Leases.
func LeaseKey(system, service string) string { return system + "/" + service }

// SplitLeaseKey is the inverse of LeaseKey.
func SplitLeaseKey(key string) (system, service string) {
	system, service, _ = strings.Cut(key, "/")
	return system, service
}

// LeaseKey returns the key of the instance's lease.
func (r InstanceSpec) LeaseKey() string { return LeaseKey(r.System, r.Service) }

// Leased reports whether an instance stops when its node reaches no leader for long enough.
func Leased(s *State, r Instance) bool {
	return r.Exclusive && s.Leases.At(r.LeaseKey()).TermOf(r.Node) != Unlimited
}

// LeaseGroup returns the keys of the leases in the group of the given one, which is among them.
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

// BindingTerm returns the longest term for which a node may still run a service or another of its group; 0 = none.
func BindingTerm(s *State, key, node string) (term time.Duration) {
	for _, k := range s.LeaseGroup(key) {
		if l := s.Leases.At(k); l.Binds() {
			term = max(term, l.TermOf(node))
		}
	}
	return term
}

// AwaitsExpiry reports whether a node holds a lease that is yet to expire.
func AwaitsExpiry(s *State, node string) bool {
	for _, l := range s.Leases.Refs("") {
		if l.Holder == node && l.Binds() && l.Term != Unlimited {
			return true
		}
	}
	return false
}

// MayAcquire reports whether the node of an instance may take the lease of its service. The instance must have started
// there, with its state. Until then the service is free to go elsewhere when the node dies.
func MayAcquire(s *State, r Instance) bool {
	switch {
	case !r.Exclusive || r.Phase != Active && !r.cycles():
		return false
	case r.Managed && s.Custody.At(r.CustodyKey()).Node != r.Node:
		return false
	}
	return noOtherHolder(s, r) == ""
}

// leaseFree holds unless another node may run r's service under a lease.
func leaseFree(s *State, r Instance) string {
	if l := s.Leases.At(r.LeaseKey()); l.Binds() && l.Holder != r.Node {
		return fmt.Sprintf("%s on %s may still be running", r.Service, s.NodeName(l.Holder))
	}
	return ""
}

// SetLeasePolicies changes the policies of leases, by key. It changes no term.
type SetLeasePolicies struct {
	Policies map[string]LeasePolicy `cbor:"1,keyasint"`
}

// HoldLeases takes, changes or gives back leases of a node: all of them or none.
type HoldLeases struct {
	Node  string      `cbor:"1,keyasint"`
	Epoch uint64      `cbor:"2,keyasint"`
	Items []HeldLease `cbor:"3,keyasint"`
}

// HeldLease is the new term of one lease.
type HeldLease struct {
	Key  string        `cbor:"1,keyasint"`
	Base uint64        `cbor:"2,keyasint"` // Lease.Index, so that a late command cannot shorten a newer term
	Term time.Duration `cbor:"3,keyasint"` // 0 gives the lease back
}

// ExpireLeases says that a node has been fenced for so long that its leases up to that term are over.
type ExpireLeases struct {
	Node  string        `cbor:"1,keyasint"`
	Epoch uint64        `cbor:"2,keyasint"`
	Term  time.Duration `cbor:"3,keyasint"`
}

func (SetLeasePolicies) command() {}
func (HoldLeases) command()       {}
func (ExpireLeases) command()     {}

func (t *tx) setLeasePolicies(c SetLeasePolicies) Result {
	if t.s.Version < 6 {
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

func (t *tx) holdLeases(c HoldLeases) Result {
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
		case item.Term < 0 || !n.Server && item.Term > max(l.Wanted.Term, l.TermOf(n.ID)): // a manager may be the sole voter
			return refuse(ErrDenied, "the model of %s allows no such lease", item.Key)
		case l.Holder != n.ID && !slices.ContainsFunc(t.s.ServiceInstances(SplitLeaseKey(item.Key)), mayAcquire):
			return refuse(ErrGate, "%s does not run on %s", item.Key, n.Name)
		}
	}
	for _, item := range c.Items {
		t.setHolder(item.Key, n.ID, item.Term)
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
	expireUpTo(t.s, n.ID, c.Term)
	return Result{}
}

// expireUpTo marks a node's leases up to a term as expired, and its others as not. An unlimited lease never expires.
func expireUpTo(s *State, node string, term time.Duration) {
	for key, l := range s.Leases.All() {
		if l.Holder == node {
			l.Expired = l.Term <= term && l.Term != Unlimited
			putLease(s, key, l)
		}
	}
}

// setHolder gives a lease to a node; for a term of 0, to nobody.
func (t *tx) setHolder(key, node string, term time.Duration) {
	l := Lease{Wanted: t.s.Leases.At(key).Wanted, Index: t.index}
	if term > 0 {
		l.Holder, l.Term = node, term
	}
	putLease(t.s, key, l)
}

// revoke takes from a node those of the leases that it holds.
func (t *tx) revoke(node string, keys ...string) {
	for _, key := range keys {
		if t.s.Leases.At(key).Holder == node {
			t.setHolder(key, "", 0)
		}
	}
}

// revokeExpired ends the expired lease of r's service when r begins to take over, so that its holder does not resume.
func (t *tx) revokeExpired(r Instance) {
	if l := t.s.Leases.At(r.LeaseKey()); l.Expired && (r.Phase == Starting || r.Phase == Restoring) {
		t.revoke(l.Holder, r.LeaseKey())
	}
}

// revokeSaved ends the lease of a state whose custody has passed to its final snapshot. The node has marked the state
// on its disk before it took that snapshot, so it does not start it again by itself.
func (t *tx) revokeSaved(r Instance) {
	if t.s.Custody.At(r.CustodyKey()).Node != r.Node {
		t.revoke(r.Node, r.LeaseKey())
	}
}

func putLease(s *State, key string, l Lease) {
	if l.Holder == "" && l.Wanted.Term == 0 {
		s.Leases = s.Leases.Delete(key)
	} else {
		s.Leases = s.Leases.Set(key, l)
	}
}
