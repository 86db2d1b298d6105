package ingress

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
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
	queues  queues
	log     *slog.Logger
	warning rate.Sometimes // any visitor can cause one

	mu       sync.Mutex // guards the rest, and all that is in the pools
	pools    map[poolKey]*pool
	sweepDue bool
}

func newBalancer(dialer routing.Dialer, l limits, log *slog.Logger) *balancer {
	return &balancer{dialer: dialer, limits: l, log: log, warning: rate.Sometimes{Interval: time.Second}, held: newQuota(l.held),
		pools: map[poolKey]*pool{}, queues: queues{all: map[queueKey]*queue{}}}
}

// search is what one request needs, and what it has tried.
type search struct {
	destination
	holder
	affinity state.Affinity
	pinned   instanceID // from the visitor's cookie; 0 = none
	node     string     // of the last connection
	broke    []string   // nodes whose connection broke under the request
	dialErr  error      // of the last attempt

	mayWrite   bool // to a mirror of the site's system
	repeatable bool // see breakage
	exclusive  bool // as in routing.Route

	maxRequests int // 0 = no queue
	upload      *upload
	queuedSince time.Time
	outage      bool // the request has met a service that could not be reached
}

// connect returns a connection with room for one request, which must be released. It waits while an instance is expected.
func (b *balancer) connect(ctx context.Context, s *search) (*attempt, error) {
	var heldSince time.Time
	for pause := minRedial; ; pause = min(2*pause, maxRedial) {
		route, known, changed := b.route(s.destination)
		s.exclusive = route.Exclusive
		if s.affinity != "" || s.maxRequests > 0 {
			route.Upstreams = route.EachInstance()
		}
		// A node declines while it knows its instance to be a last resort. Once all have been asked, that is good enough.
		a, err := b.tryEach(ctx, s, route.Upstreams, changed, !heldSince.IsZero())
		if errors.Is(err, errRouteChanged) {
			continue
		}
		if a != nil || err != nil {
			return a, err
		}
		if hopeless := s.outside != "" || isMismatch(s.dialErr); hopeless && ctx.Err() == nil {
			b.warning.Do(func() {
				b.log.Warn("the ingress cannot connect to an upstream server", "to", cmp.Or(s.outside, s.target.Service), "err", s.dialErr)
			})
			return nil, errUpstreamFailed
		}
		if heldSince.IsZero() {
			if !b.held.take(s.holder) {
				return nil, errOverloaded
			}
			defer b.held.release(s.holder)
			heldSince = time.Now()
			s.outage = true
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

// tryEach returns neither an attempt nor an error if no upstream can be reached.
func (b *balancer) tryEach(ctx context.Context, s *search, upstreams []routing.Upstream, changed <-chan struct{}, insist bool) (*attempt, error) {
	for len(upstreams) > 0 && ctx.Err() == nil {
		a, choice := &attempt{}, upstreams
		if s.maxRequests > 0 {
			u, release, err := b.takeSlot(ctx, s, upstreams, changed)
			if err != nil {
				return nil, err
			}
			a.releaseSlot = release
			choice = []routing.Upstream{u}
		}
		i, p, c := b.choose(s, choice)
		if a.reused = c != nil; !a.reused {
			u := choice[i]
			u.LastResort = u.LastResort || insist
			u.MustListen = s.exclusive
			c, s.dialErr = b.dial(ctx, p, u)
		}
		if c != nil {
			a.upstreamConn = c
			return a, nil
		}
		a.freeSlot()
		upstreams = slices.DeleteFunc(slices.Clone(upstreams), func(u routing.Upstream) bool { return u == choice[i] })
	}
	return nil, nil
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
		switch order := r.compare(bestRank); {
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
	// On a connection to a machine that has just died, such a request would wait for the take-over, and then count as sent.
	needsSignOfLife := s.exclusive && !s.repeatable && upstreams[best].Distance > 0
	if needsSignOfLife && bestPool.retireSilent(now) {
		return best, bestPool, nil
	}
	return best, bestPool, bestPool.take(upstreams[best], now)
}

// rank orders upstreams; the lowest is the best.
type rank [4]int

func (r rank) compare(other rank) int { return slices.Compare(r[:], other[:]) }

func (r rank) isAsHealthyAs(other rank) bool { return r[0] == other[0] && r[1] == other[1] }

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
