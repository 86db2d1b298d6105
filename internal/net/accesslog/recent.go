package accesslog

import (
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

// The types in which a proxy is asked for its recent requests.
type (
	TallyQuery = health.TallyQuery
	Tallies    = health.Tallies
)

const (
	// recentStep is the resolution of Recent. A trial has only a second or two of requests.
	recentStep = 250 * time.Millisecond
	// gaveUpAfter is from when on a client that left without reaching any instance counts as failed.
	gaveUpAfter = 2 * time.Second
)

// Recent remembers how the requests of the last health.TallySpan have ended. The zero value is ready.
type Recent struct {
	mu    sync.Mutex
	steps map[destination][]step // the oldest first; only those with requests
}

type destination struct{ system, service, upstream string }

type step struct {
	began time.Time
	health.Tally
}

// Count notes a request that has just ended.
func (r *Recent) Count(e *Entry, now time.Time) {
	stranded := e.Status == StatusClientLeft && e.Upstream == "" && e.Duration >= gaveUpAfter
	if e.Service == "" || e.Status == StatusClientLeft && !stranded {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	to := destination{e.System, e.Service, e.Upstream}
	steps, known := r.steps[to]
	if !known {
		r.forget(now)
	}
	if len(steps) == 0 || now.Sub(steps[len(steps)-1].began) >= recentStep {
		steps = append(unexpired(steps, now), step{began: now})
		r.steps[to] = steps
	}
	last := &steps[len(steps)-1]
	if last.Requests++; stranded || health.IsServerError(e.Status) {
		last.Failed++
	}
}

// forget drops the destinations that have had no request for long. r.mu is held.
func (r *Recent) forget(now time.Time) {
	if r.steps == nil {
		r.steps = map[destination][]step{}
	}
	for to, steps := range r.steps {
		if len(unexpired(steps[len(steps)-1:], now)) == 0 {
			delete(r.steps, to)
		}
	}
}

func unexpired(steps []step, now time.Time) []step {
	for len(steps) > 0 && now.Sub(steps[0].began) > health.TallySpan {
		steps = steps[1:]
	}
	return steps
}

// Tally answers a query.
func (r *Recent) Tally(q TallyQuery, now time.Time) Tallies {
	r.mu.Lock()
	defer r.mu.Unlock()
	matches := func(wanted, have string) bool { return wanted == "" || wanted == have }
	all := Tallies{}
	for to, steps := range r.steps {
		if !matches(q.System, to.system) || !matches(q.Service, to.service) || !matches(q.Upstream, to.upstream) {
			continue
		}
		for _, s := range unexpired(steps, now) {
			if period, _ := slices.BinarySearch(q.Ages, now.Sub(s.began)); period < len(q.Ages) {
				all.Add(to.system, to.service, len(q.Ages), period, s.Tally)
			}
		}
	}
	return all
}
