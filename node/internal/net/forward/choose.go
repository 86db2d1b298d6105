package forward

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	minStagger = 200 * time.Millisecond // before another upstream is tried beside one that has not answered
	maxStagger = time.Second
	suspectFor = 10 * time.Second
)

// standing orders the upstreams of a route, the best first.
type standing int

const (
	sound standing = iota
	overdue
	lastResort
	unreachable
)

// candidate is an upstream that a client may try.
type candidate struct {
	routing.Upstream
	standing standing
}

// choose returns the nearest of the best candidates. Equal ones take turns.
func choose(all []candidate, turn uint32) candidate {
	compare := func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.standing, b.standing), cmp.Compare(a.Distance, b.Distance))
	}
	best := slices.MinFunc(all, compare)
	equal := slices.DeleteFunc(slices.Clone(all), func(c candidate) bool { return compare(c, best) != 0 })
	return equal[turn%uint32(len(equal))]
}

// reputation remembers how the last attempts at a node went.
type reputation struct {
	mu    sync.Mutex
	took  time.Duration // the last attempt that was answered
	mark  standing
	until time.Time
}

func (r *reputation) answered(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.took, r.mark = took, sound
}

func (r *reputation) suspect(as standing) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mark, r.until = max(r.mark, as), time.Now().Add(suspectFor)
}

func (r *reputation) standing() standing {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mark == sound || time.Now().After(r.until) {
		return sound
	}
	return r.mark
}

// stagger returns the time after which an attempt is overdue.
func (r *reputation) stagger() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(max(2*r.took, minStagger), maxStagger)
}
