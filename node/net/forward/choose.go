package forward

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	minHedgeDelay        = 200 * time.Millisecond // minimum wait for an upstream's answer before the next upstream is tried in parallel
	maxHedgeDelay        = time.Second
	failurePenaltyPeriod = 10 * time.Second
)

// upstreamHealth ranks the upstreams of a route; lower is better.
type upstreamHealth int

const (
	upstreamHealthy upstreamHealth = iota
	upstreamSlow
	upstreamLastResort
	upstreamUnreachable
)

type candidateUpstream struct {
	routing.Upstream
	health upstreamHealth
}

// chooseUpstream returns the nearest of the healthiest candidates. turn selects among equal ones, for round-robin.
func chooseUpstream(all []candidateUpstream, turn uint32) candidateUpstream {
	compare := func(a, b candidateUpstream) int {
		return cmp.Or(cmp.Compare(a.health, b.health), cmp.Compare(a.Distance, b.Distance))
	}
	best := slices.MinFunc(all, compare)
	equal := slices.DeleteFunc(slices.Clone(all), func(c candidateUpstream) bool { return compare(c, best) != 0 })
	return equal[turn%uint32(len(equal))]
}

type dialHistory struct {
	mu    sync.Mutex
	took  time.Duration // duration of the last attempt that the node answered
	mark  upstreamHealth
	until time.Time
}

func (r *dialHistory) recordAnswer(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.took, r.mark = took, upstreamHealthy
}

func (r *dialHistory) recordFailure(as upstreamHealth) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mark, r.until = max(r.mark, as), time.Now().Add(failurePenaltyPeriod)
}

func (r *dialHistory) health() upstreamHealth {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mark == upstreamHealthy || time.Now().After(r.until) {
		return upstreamHealthy
	}
	return r.mark
}

// hedgeDelay returns how long to wait for this node before another upstream is tried in parallel.
func (r *dialHistory) hedgeDelay() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(max(2*r.took, minHedgeDelay), maxHedgeDelay)
}
