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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"golang.org/x/time/rate"
)

const (
	dialTimeout = 10 * time.Second
	// unreachablePenaltyPeriod is how long an upstream that could not be reached is ranked after the others.
	unreachablePenaltyPeriod = 3 * time.Second
	// unknownRouteWait is how long a request waits for a missing route, because a site may be configured just before the routing table.
	unknownRouteWait = time.Second
	minRedialDelay   = 25 * time.Millisecond
	maxRedialDelay   = time.Second
)

type balancer struct {
	dialer  routing.Dialer
	limits  limits
	held    *fairQuota
	queues  requestSlotQueues
	log     *slog.Logger
	warning rate.Sometimes // rate-limits the warnings, because any client can trigger one

	mu               sync.Mutex // guards the fields below, and the contents of the pools
	pools            map[poolKey]*connPool
	cleanupScheduled bool
}

func newBalancer(dialer routing.Dialer, l limits, log *slog.Logger) *balancer {
	return &balancer{dialer: dialer, limits: l, log: log, warning: rate.Sometimes{Interval: time.Second}, held: newFairQuota(l.held),
		pools: map[poolKey]*connPool{}, queues: requestSlotQueues{all: map[requestSlotQueueKey]*requestSlotQueue{}}}
}

// upstreamSelection holds one request's requirements for an instance, and what the request has tried so far.
type upstreamSelection struct {
	upstreamDestination
	quotaAccount
	affinity    state.Affinity
	pinned      instanceID // the instance named by the client's affinity cookie; 0 if there is none
	node        string     // the node of the last connection
	failedNodes []string   // nodes whose connection broke while this request used it
	dialErr     error      // the error of the last dial

	mayWrite   bool // the request may write to a mirrored disk of the site's system
	repeatable bool // the request has a safe method (such as GET) and no body
	exclusive  bool // at most one instance of the service may run; see routing.Route

	maxRequests int // concurrent requests per instance; 0 means no limit and no queue
	upload      *uploadBody
	queuedSince time.Time
	outage      bool // the request has found the service unreachable at least once
}

// connectToInstance returns a connection with room for one request; the caller must release it. If no instance is reachable but one is expected, it
// waits.
func (b *balancer) connectToInstance(ctx context.Context, s *upstreamSelection) (*upstreamAttempt, error) {
	var heldSince time.Time
	for pauses := (wait.Backoff{First: minRedialDelay, Most: maxRedialDelay}); ; {
		route, known, changed := b.route(s.upstreamDestination)
		s.exclusive = route.Exclusive
		if s.affinity != "" || s.maxRequests > 0 {
			route.Upstreams = route.EachInstance()
		}
		// A node rejects connections while its instance is only a last resort. After all upstreams have been tried once, insist on such an instance.
		a, err := b.tryUpstreams(ctx, s, route.Upstreams, changed, !heldSince.IsZero())
		if errors.Is(err, errRouteChanged) {
			continue
		}
		if a != nil || err != nil {
			return a, err
		}
		if hopeless := s.outside != "" || isPermanentTLSError(s.dialErr); hopeless && ctx.Err() == nil {
			b.warning.Do(func() {
				b.log.Warn("the ingress cannot connect to an upstream server", "to", cmp.Or(s.outside, s.target.Service), "err", s.dialErr)
			})
			return nil, errUpstreamFailed
		}
		if heldSince.IsZero() {
			if !b.held.tryAcquire(s.quotaAccount) {
				return nil, errOverloaded
			}
			defer b.held.release(s.quotaAccount)
			heldSince = time.Now()
			s.outage = true
		}
		waited := time.Since(heldSince)
		if waited >= b.limits.hold || !route.Expected && (known && len(route.Upstreams) == 0 || waited >= unknownRouteWait) {
			return nil, errUnavailable
		}
		if pauses.Wait(ctx, changed) != nil {
			return nil, ctx.Err()
		}
	}
}

// tryUpstreams connects to the best upstream that can be reached. It returns nil and no error if none can.
func (b *balancer) tryUpstreams(ctx context.Context, s *upstreamSelection, upstreams []routing.Upstream, changed <-chan struct{}, insist bool) (*upstreamAttempt, error) {
	for len(upstreams) > 0 && ctx.Err() == nil {
		a, choice := &upstreamAttempt{}, upstreams
		if s.maxRequests > 0 {
			u, release, err := b.acquireRequestSlot(ctx, s, upstreams, changed)
			if err != nil {
				return nil, err
			}
			a.releaseSlot = release
			choice = []routing.Upstream{u}
		}
		i, p, c := b.pickUpstream(s, choice)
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
		a.freeRequestSlot()
		upstreams = slices.DeleteFunc(slices.Clone(upstreams), func(u routing.Upstream) bool { return u == choice[i] })
	}
	return nil, nil
}

// pickUpstream counts the request as in flight at the best upstream. It returns that upstream's index and pool, and a usable connection, if any.
func (b *balancer) pickUpstream(s *upstreamSelection, upstreams []routing.Upstream) (int, *connPool, *upstreamConn) {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	var best, ties int
	var bestPool *connPool
	var bestRank upstreamRank
	for i, u := range upstreams {
		p := b.poolFor(poolKey{s.upstreamDestination, u.Node, u.Sibling})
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
	if slices.Contains(s.failedNodes, bestPool.node) { // dial anew, because the other pooled connections to this node may be dead too
		return best, bestPool, nil
	}
	// A request that cannot be retried must avoid a machine that has just died: it would hang until the failover, and then count as sent.
	needsSignOfLife := s.exclusive && !s.repeatable && upstreams[best].Distance > 0
	if needsSignOfLife && bestPool.retireIfNotRecentlyUsed(now) {
		return best, bestPool, nil
	}
	return best, bestPool, bestPool.takeConn(upstreams[best], now)
}

type upstreamRank [4]int

func (r upstreamRank) compare(other upstreamRank) int { return slices.Compare(r[:], other[:]) }

func (r upstreamRank) isAsHealthyAs(other upstreamRank) bool {
	return r[0] == other[0] && r[1] == other[1]
}

func (s *upstreamSelection) rank(index int, u routing.Upstream, inFlight int, unreachable bool) upstreamRank {
	failures := 0
	// A server may close an idle connection just as a request arrives. One such failure must not move a client with affinity to another instance.
	if broke := slices.Contains(s.failedNodes, u.Node) && (s.affinity == "" || len(s.failedNodes) > 1); broke || unreachable {
		failures = 1
	}
	switch {
	case u.LastResort && s.affinity != "":
		return upstreamRank{1, failures, s.affinityRank(u, index)}
	case u.LastResort: // keep the routing table's order, which lists unresponsive nodes last
		return upstreamRank{1, failures, index}
	case s.affinity != "": // ignore distance: clients with affinity stay, so the nearest instance would collect them all
		return upstreamRank{0, failures, s.affinityRank(u, inFlight)}
	}
	return upstreamRank{0, failures, inFlight, u.Distance}
}
