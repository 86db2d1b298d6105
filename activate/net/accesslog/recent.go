package accesslog

import (
	"path"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

// The request and response types for asking a proxy about its recent requests.
type (
	TallyQuery = health.TallyQuery
	Tallies    = health.Tallies
)

const (
	// bucketDuration is the time resolution of the recent request counts. It is short, as an update may be judged on one second of requests.
	bucketDuration = 250 * time.Millisecond
	// A client that disconnects after clientGaveUpThreshold or later counts as unanswered, and also as failed if it has reached no instance.
	clientGaveUpThreshold = 2 * time.Second
)

// Recent counts the outcomes of the requests of the last health.TallySpan, and tracks the requests that still wait. The zero value is ready to use.
type Recent struct {
	mu      sync.Mutex
	buckets map[requestCountKey][]requestCountBucket // oldest first; only buckets that had requests
	waiting map[Waiter]requestCountKey
}

// Waiter is a request whose response has not begun.
type Waiter interface {
	// Waited returns how long the request has waited for the service, or 0 while the client is still sending.
	Waited() time.Duration
	// Occupying returns how long the running upload has tied up the instance so far (see Entry.Occupied), or 0 once the upload has ended.
	Occupying() time.Duration
	// IsPage reports whether the request is a browser navigation (see Entry.Page).
	IsPage() bool
}

type requestCountKey struct{ system, service, upstream string }

type requestCountBucket struct {
	began time.Time
	health.Tally
}

// Count records a request that has just ended.
func (r *Recent) Count(e *Entry, now time.Time) {
	stranded := e.Status == StatusClientLeft && e.Upstream == "" && e.Duration >= clientGaveUpThreshold
	if e.Service == "" || e.Status == StatusClientLeft && !stranded {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.currentBucket(requestCountKey{e.System, e.Service, e.Upstream}, now)
	last.Tally = last.Plus(countsForFinishedRequest(e, stranded))
}

func countsForFinishedRequest(e *Entry, stranded bool) health.Tally {
	t := health.Tally{Requests: 1}
	isLate := e.Wait >= health.SlowAfter && !e.MayWait
	switch {
	case e.Failure == Overloaded:
		t.Failed = 1
		t.Refused = 1
	case stranded || health.IsServerError(e.Status):
		t.Failed = 1
	case isLate && e.Wait >= health.HangsAfter && !e.Page && e.Path != "/" && !isStaticFile(e.Path):
		t.Polls = 1
	case isLate:
		t.Slow = 1
	case isStaticFile(e.Path):
		t.Files = 1
	}
	if e.Page && t.Failed+t.Files == 0 {
		t.Pages = 1
	}
	if e.Occupied >= health.SlowAfter {
		t.SlowUploads = 1
	}
	return t
}

func isStaticFile(name string) bool {
	switch path.Ext(name) {
	case ".css", ".js", ".mjs", ".map", ".png", ".jpg", ".jpeg", ".gif", ".webp", ".avif", ".svg", ".ico", ".woff", ".woff2", ".ttf", ".txt":
		return true
	}
	return false
}

func countsForUnansweredRequest(w Waiter) health.Tally {
	if w.IsPage() {
		return health.Tally{Unanswered: 1, HungPages: 1}
	}
	return health.Tally{Unanswered: 1}
}

// Begin records that a request has started waiting for a service. The caller must call End.
func (r *Recent) Begin(w Waiter, system, service string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiting == nil {
		r.waiting = map[Waiter]requestCountKey{}
	}
	r.waiting[w] = requestCountKey{system: system, service: service}
}

// End records that a request has stopped waiting. left means that its client has disconnected.
func (r *Recent) End(w Waiter, left bool, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if left && w.Waited() >= clientGaveUpThreshold {
		last := r.currentBucket(r.waiting[w], now)
		last.Tally = last.Plus(countsForUnansweredRequest(w))
	}
	delete(r.waiting, w)
}

// NoVerdict records that the forward-auth server did not decide whether to allow a request. left means that the client has disconnected.
func (r *Recent) NoVerdict(e *Entry, service string, left bool, now time.Time) {
	if wasImpatient := left && now.Sub(e.Time) < clientGaveUpThreshold; wasImpatient || service == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.currentBucket(requestCountKey{system: e.System, service: service}, now).NoVerdict++
}

// currentBucket returns the bucket in which to count a request that ends now. The caller must hold r.mu.
func (r *Recent) currentBucket(to requestCountKey, now time.Time) *requestCountBucket {
	steps, known := r.buckets[to]
	if !known {
		r.dropExpiredBuckets(now)
	}
	if len(steps) == 0 || now.Sub(steps[len(steps)-1].began) >= bucketDuration {
		steps = append(unexpiredBuckets(steps, now), requestCountBucket{began: now})
		r.buckets[to] = steps
	}
	return &steps[len(steps)-1]
}

// dropExpiredBuckets deletes the counts of the backends that have had no request within health.TallySpan. The caller must hold r.mu.
func (r *Recent) dropExpiredBuckets(now time.Time) {
	if r.buckets == nil {
		r.buckets = map[requestCountKey][]requestCountBucket{}
	}
	for to, steps := range r.buckets {
		if len(unexpiredBuckets(steps[len(steps)-1:], now)) == 0 {
			delete(r.buckets, to)
		}
	}
}

func unexpiredBuckets(steps []requestCountBucket, now time.Time) []requestCountBucket {
	for len(steps) > 0 && now.Sub(steps[0].began) > health.TallySpan {
		steps = steps[1:]
	}
	return steps
}

// Tally sums the recent and the still waiting requests that match q, by service and age.
func (r *Recent) Tally(q TallyQuery, now time.Time) Tallies {
	r.mu.Lock()
	defer r.mu.Unlock()
	matches := func(wanted, have string) bool { return wanted == "" || wanted == have }
	asked := func(to requestCountKey) bool {
		return matches(q.System, to.system) && matches(q.Service, to.service) && matches(q.Upstream, to.upstream)
	}
	all := Tallies{}
	add := func(to requestCountKey, age time.Duration, t health.Tally) {
		if period, _ := slices.BinarySearch(q.Ages, age); period < len(q.Ages) {
			all.Add(to.system, to.service, len(q.Ages), period, t)
		}
	}
	for to, steps := range r.buckets {
		if !asked(to) {
			continue
		}
		for _, s := range unexpiredBuckets(steps, now) {
			add(to, now.Sub(s.began), s.Tally)
		}
	}
	for w, to := range r.waiting {
		if overdue := w.Waited() - health.HangsAfter; overdue >= 0 && asked(to) {
			add(to, overdue, countsForUnansweredRequest(w))
		}
		if w.Occupying() >= health.SlowAfter && asked(to) {
			add(to, 0, health.Tally{SlowUploads: 1})
		}
	}
	return all
}

// IsAbandoned reports whether the client gave up after a long wait for the service.
func (e *Entry) IsAbandoned() bool {
	return e.Status == StatusClientLeft && e.Wait >= clientGaveUpThreshold && !e.MayWait
}
