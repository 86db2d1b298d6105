package ingress

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"golang.org/x/time/rate"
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
	dialer  routing.Dialer
	limits  limits
	held    *quota
	log     *slog.Logger
	warning rate.Sometimes // any visitor can cause one

	mu       sync.Mutex // guards the rest, and all that is in the pools
	pools    map[poolKey]*pool
	sweepDue bool
}

func newBalancer(dialer routing.Dialer, l limits, log *slog.Logger) *balancer {
	return &balancer{dialer: dialer, limits: l, log: log, warning: rate.Sometimes{Interval: time.Second}, held: newQuota(l.held), pools: map[poolKey]*pool{}}
}

// search is what one request needs, and what it has tried.
type search struct {
	destination
	client   netip.Addr
	affinity state.Affinity
	pinned   instanceID // from the visitor's cookie; 0 = none
	node     string     // of the last connection
	broke    []string   // nodes whose connection broke under the request
	dialErr  error      // of the last attempt
}

// connect returns a connection with room for one request, which must be released. It waits while an instance is expected.
func (b *balancer) connect(ctx context.Context, s *search) (*upstreamConn, error) {
	var heldSince time.Time
	for pause := minRedial; ; pause = min(2*pause, maxRedial) {
		route, known, changed := b.route(s.destination)
		if s.affinity != "" {
			route.Upstreams = route.EachInstance()
		}
		// A node declines while it knows its instance to be a last resort. Once all have been asked, that is good enough.
		if c := b.tryEach(ctx, s, route.Upstreams, !heldSince.IsZero()); c != nil {
			return c, nil
		}
		if hopeless := s.outside != "" || isMismatch(s.dialErr); hopeless && ctx.Err() == nil {
			b.warning.Do(func() {
				b.log.Warn("the ingress cannot connect", "to", cmp.Or(s.outside, s.target.Service), "err", s.dialErr)
			})
			return nil, errUpstreamFailed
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
			c, s.dialErr = b.dial(ctx, p, u)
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
		p := b.pool(poolKey{s.destination, u.Node, u.Sibling})
		r := s.rank(i, u, p.inFlight, now.Before(p.avoidUntil))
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

func (s *search) rank(index int, u routing.Upstream, inFlight int, unreachable bool) rank {
	failures := 0
	// A server may close an idle connection under a request. That alone must not cost a visitor the session.
	if broke := slices.Contains(s.broke, u.Node) && (s.affinity == "" || len(s.broke) > 1); broke || unreachable {
		failures = 1
	}
	switch {
	case u.LastResort && s.affinity != "":
		return rank{1, failures, s.preference(u, index)}
	case u.LastResort: // the table has silent nodes last
		return rank{1, failures, index}
	case s.affinity != "": // visitors stay, so the nearest instance would collect them all
		return rank{0, failures, s.preference(u, inFlight)}
	}
	return rank{0, failures, inFlight, u.Distance}
}
