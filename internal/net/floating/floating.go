// Package floating puts floating addresses on this machine, and has the network send their packets here. It runs in the keeper, so
// an address outlasts the agent. See DESIGN.md.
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

// currentFor is how long an agent's word counts that its claims are the cluster's. It repeats that every second.
const currentFor = 3 * time.Second

// Claims are a node's parts in the floating addresses, by one State.
type Claims struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
	// Current says that the agent follows a leader. Other claims may be out of date, and give way to a rival.
	Current   bool            `json:"current,omitempty"`
	Addresses []serving.Claim `json:"addresses,omitempty"`
}

// Status is what has become of a claim.
type Status struct {
	Held    bool   `json:"held,omitempty"`
	Unable  string `json:"unable,omitempty"`   // why this machine cannot have the address
	TakenBy string `json:"taken_by,omitempty"` // the hardware address of another machine that answers for it
}

// Set has the floating addresses of a machine.
type Set struct {
	log       *slog.Logger
	confirmed atomic.Pointer[time.Time] // when the claims were last Current; nil if they are not

	mu           sync.Mutex // guards what follows
	epoch, index uint64
	addresses    map[serving.Claim]*address
	closed       bool
}

// NewSet returns a Set without addresses. It costs nothing until it has some.
func NewSet(log *slog.Logger) *Set {
	return &Set{log: log, addresses: map[serving.Claim]*address{}}
}

// Follow replaces the claims, unless they are older than those that it has: a restarted agent begins with an old State.
func (s *Set) Follow(c Claims) map[netip.Addr]Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.confirmed.Store(nil); c.Current {
		s.confirmed.Store(new(time.Now()))
	}
	if older := c.Epoch < s.epoch || c.Epoch == s.epoch && c.Index < s.index; !older && !s.closed {
		s.epoch, s.index = c.Epoch, c.Index
		s.replace(c.Addresses)
	}
	statuses := map[netip.Addr]Status{}
	for claim, a := range s.addresses {
		statuses[claim.IP] = *a.status.Load()
	}
	return statuses
}

// Close takes all addresses off the machine.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.replace(nil)
}

func (s *Set) replace(claims []serving.Claim) {
	for claim, a := range s.addresses {
		if !slices.Contains(claims, claim) {
			a.stop()
			delete(s.addresses, claim)
		}
	}
	for _, claim := range claims {
		if s.addresses[claim] == nil {
			s.addresses[claim] = s.start(claim)
		}
	}
}

func (s *Set) start(claim serving.Claim) *address {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	a := &address{Claim: claim, log: s.log.With("address", claim.IP), isCurrent: s.isCurrent, stop: func() { cancel(); running.Wait() }}
	a.status.Store(&Status{})
	running.Go(func() { a.run(ctx) })
	return a
}

func (s *Set) isCurrent() bool {
	at := s.confirmed.Load()
	return at != nil && time.Since(*at) < currentFor
}
