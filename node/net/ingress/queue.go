package ingress

import (
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// overloadLIFOPeriod is how long a queue serves its newest request first, after its oldest request has timed out. In arrival order, an overloaded service
// would work only for clients that are about to give up, even after the spike.
const overloadLIFOPeriod = time.Second

var errRouteChanged = errors.New("the route has changed")

// requestSlotQueueKey identifies the requests that share one max_requests limit, regardless of their host and path.
type requestSlotQueueKey struct {
	target  routing.Target
	outside string
	limit   int
}

// instanceKey identifies an instance for max_requests. It includes the version, so requests that hang at an old instance do not block the new one.
type instanceKey struct {
	node    string
	sibling routing.Sibling
	version string
}

// requestSlotQueue counts the max_requests slots in use at each instance of a service, and holds the requests that wait for a slot.
type requestSlotQueue struct {
	taken       map[instanceKey]int
	waiting     []*slotRequest // oldest first
	lastTimeout time.Time
}

// slotRequest is a request's place in a requestSlotQueue. It accepts a slot at any of the listed instances.
type slotRequest struct {
	instances []instanceKey // the instances at which the request accepts a slot, best first
	since     time.Time
	called    chan struct{}
	got       int // index into instances of the granted slot; valid once called is closed
}

// requestSlotQueues enforces max_requests. Each proxy counts only its own requests.
type requestSlotQueues struct {
	mu  sync.Mutex
	all map[requestSlotQueueKey]*requestSlotQueue // has only the queues in which at least one slot is taken
}

// acquireOrEnqueue takes a free slot for t and returns true. Otherwise it queues t, and the caller must later call dequeue.
func (qs *requestSlotQueues) acquireOrEnqueue(key requestSlotQueueKey, t *slotRequest) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all[key]
	if q == nil {
		q = &requestSlotQueue{taken: map[instanceKey]int{}}
		qs.all[key] = q
	}
	t.got = slices.IndexFunc(t.instances, func(in instanceKey) bool { return q.taken[in] < key.limit })
	if t.got >= 0 {
		q.taken[t.instances[t.got]]++
		return true
	}
	t.called = make(chan struct{})
	place, _ := slices.BinarySearchFunc(q.waiting, t.since, func(other *slotRequest, since time.Time) int { return other.since.Compare(since) })
	q.waiting = slices.Insert(q.waiting, place, t)
	return false
}

// dequeue stops t from waiting, and reports whether t was granted a slot meanwhile.
func (qs *requestSlotQueues) dequeue(key requestSlotQueueKey, t *slotRequest, givesUp bool, now time.Time) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if t.got >= 0 {
		return true
	}
	q := qs.all[key]
	place := slices.Index(q.waiting, t)
	if givesUp && place == 0 {
		q.lastTimeout = now
	}
	q.waiting = slices.Delete(q.waiting, place, place+1)
	return false
}

// release hands a slot to a request that waits for this instance, or frees the slot if none waits.
func (qs *requestSlotQueues) release(key requestSlotQueueKey, in instanceKey, now time.Time) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all[key]
	order := slices.All(q.waiting)
	if now.Sub(q.lastTimeout) < overloadLIFOPeriod {
		order = slices.Backward(q.waiting)
	}
	for place, t := range order {
		if t.got = slices.Index(t.instances, in); t.got >= 0 {
			q.waiting = slices.Delete(q.waiting, place, place+1)
			close(t.called)
			return
		}
	}
	if decrementCount(q.taken, in, 1); len(q.taken) == 0 {
		delete(qs.all, key)
	}
}

// acquireRequestSlot waits for a max_requests slot at one of the best upstreams, and returns that upstream. release may be called more than once.
func (b *balancer) acquireRequestSlot(ctx context.Context, s *upstreamSelection, upstreams []routing.Upstream, changed <-chan struct{}) (_ routing.Upstream, release func(), _ error) {
	if s.queuedSince.IsZero() {
		s.queuedSince = time.Now()
	}
	key := requestSlotQueueKey{s.target, s.outside, s.maxRequests}
	best, unreachable := b.acceptableUpstreams(s, upstreams)
	t := &slotRequest{since: s.queuedSince}
	for _, u := range best {
		t.instances = append(t.instances, instanceKey{u.Node, u.Sibling, u.Version})
	}
	s.outage = s.outage || unreachable
	if !b.queues.acquireOrEnqueue(key, t) {
		s.upload.readAhead()
		deadline := s.queueDeadline(b.limits)
		wait.Until(ctx, deadline, t.called, changed)
		now := time.Now()
		givesUp := ctx.Err() != nil || !now.Before(deadline)
		switch called := b.queues.dequeue(key, t, givesUp, now); {
		case called:
		case givesUp:
			return routing.Upstream{}, nil, errBusy // if the context was cancelled with a cause, the client sees that cause instead
		default:
			return routing.Upstream{}, nil, errRouteChanged
		}
	}
	return best[t.got], sync.OnceFunc(func() { b.queues.release(key, t.instances[t.got], time.Now()) }), nil
}

// queueDeadline returns when a queued request gives up. Requests that piled up during an outage get more time than those of a load spike.
func (s *upstreamSelection) queueDeadline(l limits) time.Time {
	if s.outage {
		return s.queuedSince.Add(l.hold)
	}
	return s.queuedSince.Add(l.queue)
}

// acceptableUpstreams returns the best upstream, followed by those that are worse only in load or distance. A request waits for these rather than
// going to an unhealthy instance or losing its session affinity.
func (b *balancer) acceptableUpstreams(s *upstreamSelection, upstreams []routing.Upstream) (best []routing.Upstream, unreachable bool) {
	now := time.Now()
	ranks := map[routing.Upstream]upstreamRank{}
	unreachable = true
	b.mu.Lock()
	for i, u := range upstreams {
		p := b.poolFor(poolKey{s.upstreamDestination, u.Node, u.Sibling})
		avoided := now.Before(p.avoidUntil)
		ranks[u] = s.rank(i, u, p.inFlight, avoided)
		unreachable = unreachable && avoided
	}
	b.scheduleCleanup()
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
