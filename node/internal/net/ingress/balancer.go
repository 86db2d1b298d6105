package ingress

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	dialTimeout = 10 * time.Second
	// avoidFor is how long an upstream that could not be reached comes after the others.
	avoidFor = 3 * time.Second
	// routeDelay is how long a request waits for a route that is unknown: a site may arrive before the table.
	routeDelay = time.Second
	minRedial  = 25 * time.Millisecond
	maxRedial  = time.Second
)

// balancer finds a connection to an instance for each request.
type balancer struct {
	dialer routing.Dialer
	limits limits
	held   *quota

	mu       sync.Mutex // guards the rest, and all that is in the pools
	pools    map[poolKey]*pool
	sweepDue bool
}

func newBalancer(dialer routing.Dialer, l limits) *balancer {
	return &balancer{dialer: dialer, limits: l, held: newQuota(l.held), pools: map[poolKey]*pool{}}
}

// search is what one request needs, and what it has tried.
type search struct {
	target routing.Target
	h2c    bool
	client netip.Addr
	broke  []string // nodes whose connection broke under the request
}

// connect returns a connection with room for one request, which must be released. It waits while an instance is expected.
func (b *balancer) connect(ctx context.Context, s *search) (*upstreamConn, error) {
	var heldSince time.Time
	for pause := minRedial; ; pause = min(2*pause, maxRedial) {
		route, known, changed := b.dialer.Route(s.target)
		// A node declines while it knows its instance to be a last resort. Once all have been asked, that is good enough.
		if c := b.tryEach(ctx, s, route.Upstreams, !heldSince.IsZero()); c != nil {
			return c, nil
		}
		if heldSince.IsZero() {
			if !b.held.take(s.client) {
				return nil, errOverloaded
			}
			defer b.held.release(s.client)
			heldSince = time.Now()
		}
		waited := time.Since(heldSince)
		if waited >= b.limits.hold || !route.Expected && (known && len(route.Upstreams) == 0 || waited >= routeDelay) {
			return nil, errUnavailable
		}
		if wait.For(ctx, pause, changed); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (b *balancer) tryEach(ctx context.Context, s *search, upstreams []routing.Upstream, insist bool) *upstreamConn {
	for len(upstreams) > 0 && ctx.Err() == nil {
		i, p, c := b.choose(s, upstreams)
		if c == nil {
			u := upstreams[i]
			u.LastResort = u.LastResort || insist
			c = b.dial(ctx, p, u)
		}
		if c != nil {
			return c
		}
		upstreams = slices.Concat(upstreams[:i], upstreams[i+1:])
	}
	return nil
}

// choose counts the request for the best upstream. It returns that one's index and pool, and a pooled connection if there is one.
func (b *balancer) choose(s *search, upstreams []routing.Upstream) (int, *pool, *upstreamConn) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	var best, ties int
	var bestPool *pool
	var bestRank rank
	for i, u := range upstreams {
		p := b.pool(poolKey{s.target, u.Node, s.h2c})
		r := rankOf(i, u, p.inFlight, now.Before(p.avoidUntil) || slices.Contains(s.broke, u.Node))
		switch order := slices.Compare(r[:], bestRank[:]); {
		case i == 0 || order < 0:
			best, bestPool, bestRank, ties = i, p, r, 1
		case order == 0:
			if ties++; rand.IntN(ties) == 0 {
				best, bestPool = i, p
			}
		}
	}
	bestPool.inFlight++
	if slices.Contains(s.broke, bestPool.node) { // its other connections may be dead, too
		return best, bestPool, nil
	}
	return best, bestPool, bestPool.take(upstreams[best], now)
}

// rank orders upstreams; the lowest is the best.
type rank [4]int

func rankOf(index int, u routing.Upstream, inFlight int, failed bool) rank {
	failures := 0
	if failed {
		failures = 1
	}
	if u.LastResort { // the table has silent nodes last
		return rank{1, failures, index}
	}
	return rank{0, failures, inFlight, u.Distance}
}
