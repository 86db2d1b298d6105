package ingress

import (
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// overloadLasts is for how long a queue serves its newest request first, after its oldest has waited in vain. In the order of
// arrival, the instances would work only for visitors who are about to leave, and still do so after the spike.
const overloadLasts = time.Second

var errRouteChanged = errors.New("the route has changed")

// queueKey names the requests that count together for max_requests, whatever their host and path.
type queueKey struct {
	target  routing.Target
	outside string
	limit   int
}

// instanceKey has the version, so that requests which hang at an instance do not count for its successor.
type instanceKey struct {
	node    string
	sibling routing.Sibling
	version string
}

// queue has the slots of a service's instances, and the requests that wait for one.
type queue struct {
	taken    map[instanceKey]int
	waiting  []*ticket // the oldest first
	lastLoss time.Time
}

// ticket is a request's claim to a slot at any of some instances.
type ticket struct {
	instances []instanceKey // the best first
	since     time.Time
	called    chan struct{}
	got       int // an index of instances, once called is closed
}

// queues enforce max_requests among the requests of this proxy.
type queues struct {
	mu  sync.Mutex
	all map[queueKey]*queue // those with a slot taken
}

// enter reports whether the ticket has got a slot. Otherwise it waits, and the caller must call leave.
func (qs *queues) enter(key queueKey, t *ticket) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all[key]
	if q == nil {
		q = &queue{taken: map[instanceKey]int{}}
		qs.all[key] = q
	}
	t.got = slices.IndexFunc(t.instances, func(in instanceKey) bool { return q.taken[in] < key.limit })
	if t.got >= 0 {
		q.taken[t.instances[t.got]]++
		return true
	}
	t.called = make(chan struct{})
	place, _ := slices.BinarySearchFunc(q.waiting, t.since, func(other *ticket, since time.Time) int { return other.since.Compare(since) })
	q.waiting = slices.Insert(q.waiting, place, t)
	return false
}

// leave ends a ticket's wait, and reports whether it has got a slot.
func (qs *queues) leave(key queueKey, t *ticket, givesUp bool, now time.Time) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if t.got >= 0 {
		return true
	}
	q := qs.all[key]
	place := slices.Index(q.waiting, t)
	if givesUp && place == 0 {
		q.lastLoss = now
	}
	q.waiting = slices.Delete(q.waiting, place, place+1)
	return false
}

// release passes a slot on to a request that waits for it, or frees it.
func (qs *queues) release(key queueKey, in instanceKey, now time.Time) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all[key]
	order := slices.All(q.waiting)
	if now.Sub(q.lastLoss) < overloadLasts {
		order = slices.Backward(q.waiting)
	}
	for place, t := range order {
		if t.got = slices.Index(t.instances, in); t.got >= 0 {
			q.waiting = slices.Delete(q.waiting, place, place+1)
			close(t.called)
			return
		}
	}
	if subtract(q.taken, in, 1); len(q.taken) == 0 {
		delete(qs.all, key)
	}
}

// takeSlot waits for a slot at one of the best upstreams, and returns that one. release may be called more than once.
func (b *balancer) takeSlot(ctx context.Context, s *search, upstreams []routing.Upstream, changed <-chan struct{}) (_ routing.Upstream, release func(), _ error) {
	if s.queuedSince.IsZero() {
		s.queuedSince = time.Now()
	}
	key := queueKey{s.target, s.outside, s.maxRequests}
	best, unreachable := b.equallyGood(s, upstreams)
	t := &ticket{since: s.queuedSince}
	for _, u := range best {
		t.instances = append(t.instances, instanceKey{u.Node, u.Sibling, u.Version})
	}
	s.outage = s.outage || unreachable
	if !b.queues.enter(key, t) {
		s.upload.readAhead()
		deadline := s.queueDeadline(b.limits)
		wait.Until(ctx, deadline, t.called, changed)
		now := time.Now()
		givesUp := ctx.Err() != nil || !now.Before(deadline)
		switch called := b.queues.leave(key, t, givesUp, now); {
		case called:
		case givesUp:
			return routing.Upstream{}, nil, errBusy // unless the context has a better reason
		default:
			return routing.Upstream{}, nil, errRouteChanged
		}
	}
	return best[t.got], sync.OnceFunc(func() { b.queues.release(key, t.instances[t.got], time.Now()) }), nil
}

// queueDeadline gives more time to the requests that an outage has piled up. They are no spike.
func (s *search) queueDeadline(l limits) time.Time {
	if s.outage {
		return s.queuedSince.Add(l.hold)
	}
	return s.queuedSince.Add(l.queue)
}

// equallyGood returns the best upstream, and then those that differ only in load and distance. A request rather waits than goes
// to an ill instance, or loses its session.
func (b *balancer) equallyGood(s *search, upstreams []routing.Upstream) (best []routing.Upstream, unreachable bool) {
	now := time.Now()
	ranks := map[routing.Upstream]rank{}
	unreachable = true
	b.mu.Lock()
	for i, u := range upstreams {
		p := b.pool(poolKey{s.destination, u.Node, u.Sibling})
		avoided := now.Before(p.avoidUntil)
		ranks[u] = s.rank(i, u, p.inFlight, avoided)
		unreachable = unreachable && avoided
	}
	b.sweepLater()
	b.mu.Unlock()
	best = slices.Clone(upstreams)
	rand.Shuffle(len(best), reflect.Swapper(best))
	slices.SortFunc(best, func(u, v routing.Upstream) int { return ranks[u].compare(ranks[v]) })
	if s.pinned != 0 || s.affinity == state.AffinityAddress {
		return best[:1], unreachable
	}
	first := ranks[best[0]]
	return slices.DeleteFunc(best, func(u routing.Upstream) bool { return !ranks[u].isAsHealthyAs(first) }), unreachable
}
