// Package floating assigns floating IP addresses to this machine, and announces them to the local network. It runs in the keeper (process
// supervisor), so an address survives a restart of the agent. See DESIGN.md.
package floating

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/model/serving"
)

// assignmentValidFor is how long floating IP assignments count as current after the agent has confirmed them, which it does every second.
const assignmentValidFor = 3 * time.Second

// Claims says which floating IPs a node should hold or stand by for, according to the cluster State with the given Epoch and Index.
type Claims struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
	// Current means that the agent is in contact with the Raft leader. Otherwise the assignments may be stale, so other nodes win any conflict.
	Current   bool            `json:"current,omitempty"`
	Addresses []serving.Claim `json:"addresses,omitempty"`
}

// Status says whether this machine holds a floating address, and what prevents it.
type Status struct {
	Held    bool   `json:"held,omitempty"`
	Unable  string `json:"unable,omitempty"`   // why this machine cannot hold the address
	TakenBy string `json:"taken_by,omitempty"` // the MAC address of another machine that answers for the IP address
}

// Set manages all floating addresses of this machine.
type Set struct {
	log       *slog.Logger
	confirmed atomic.Pointer[time.Time] // when the agent last confirmed that the address assignments are current; nil if they are not

	mu           sync.Mutex // guards the fields below
	epoch, index uint64
	addresses    map[serving.Claim]*floatingIPManager
	closed       bool
}

// NewSet returns an empty Set. It runs no goroutines until it has addresses.
func NewSet(log *slog.Logger) *Set {
	return &Set{log: log, addresses: map[serving.Claim]*floatingIPManager{}}
}

// Follow applies new floating IP assignments, and returns each address's status. It ignores older ones, which a restarted agent sends at first.
func (s *Set) Follow(c Claims) map[netip.Addr]Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.confirmed.Store(nil); c.Current {
		s.confirmed.Store(new(time.Now()))
	}
	if older := c.Epoch < s.epoch || c.Epoch == s.epoch && c.Index < s.index; !older && !s.closed {
		s.epoch, s.index = c.Epoch, c.Index
		s.replaceIPAssignments(c.Addresses)
	}
	statuses := map[netip.Addr]Status{}
	for claim, a := range s.addresses {
		statuses[claim.IP] = *a.status.Load()
	}
	return statuses
}

// Close removes all floating addresses from the machine.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.replaceIPAssignments(nil)
}

func (s *Set) replaceIPAssignments(claims []serving.Claim) {
	for claim, a := range s.addresses {
		if !slices.Contains(claims, claim) {
			a.stop()
			delete(s.addresses, claim)
		}
	}
	for _, claim := range claims {
		if s.addresses[claim] == nil {
			s.addresses[claim] = s.startManagingIP(claim)
		}
	}
}

func (s *Set) startManagingIP(claim serving.Claim) *floatingIPManager {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	a := &floatingIPManager{Claim: claim, log: s.log.With("address", claim.IP), isCurrent: s.areAssignmentsCurrent, stop: func() { cancel(); running.Wait() }}
	a.status.Store(&Status{})
	running.Go(func() { a.run(ctx) })
	return a
}

func (s *Set) areAssignmentsCurrent() bool {
	at := s.confirmed.Load()
	return at != nil && time.Since(*at) < assignmentValidFor
}
