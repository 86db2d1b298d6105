package ingress

import (
	"net/netip"
	"sync"
)

// holder is on whose account something is taken from a quota.
type holder struct {
	site   string // "" for a connection, which may be for any
	client netip.Addr
	shares bool // the node has other sites
}

// quota bounds a number of connections, requests or blocks, so that nobody can lock out the others. A site gets three quarters of
// what the other sites leave. The last eighth of that is kept for its clients that have little.
type quota struct {
	limit int

	mu       sync.Mutex
	total    int
	bySite   map[string]int
	byClient map[holder]int
}

// modestShare is the part of a quota up to which a client has little.
const modestShare = 256

func newQuota(limit int) *quota {
	return &quota{limit: limit, bySite: map[string]int{}, byClient: map[holder]int{}}
}

func (q *quota) take(h holder) bool {
	h.client = subscriber(h.client)
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.bySite[h.site]
	share := q.limit - (q.total - taken)
	if h.shares {
		share -= share / 4
	}
	if q.byClient[h] > q.limit/modestShare {
		share -= share / 8
	}
	if taken >= share {
		return false
	}
	q.total++
	q.bySite[h.site]++
	q.byClient[h]++
	return true
}

func (q *quota) release(h holder) { q.releaseMany(h, 1) }

func (q *quota) releaseMany(h holder, n int) {
	h.client = subscriber(h.client)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total -= n
	subtract(q.bySite, h.site, n)
	subtract(q.byClient, h, n)
}

func subtract[K comparable](counts map[K]int, key K, n int) {
	if counts[key] -= n; counts[key] == 0 {
		delete(counts, key)
	}
}

func (q *quota) isScarce() bool { return q.used() > q.limit-q.limit/4 }

func (q *quota) used() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.total
}

// subscriber maps the addresses of an IPv6 network to one, since a single client has them all.
func subscriber(a netip.Addr) netip.Addr {
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().Addr()
	}
	return a
}
