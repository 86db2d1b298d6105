package ingress

import (
	"net/netip"
	"sync"
)

type quotaAccount struct {
	site   string // empty for a connection, which may carry requests for any site
	client netip.Addr
	shares bool // the node serves other sites too
}

// fairQuota limits connections, requests or buffer blocks, so that no site or client can lock out the others. A site may use three quarters of what
// the other sites leave free. The last eighth of that is reserved for clients that use little.
type fairQuota struct {
	limit int

	mu       sync.Mutex
	total    int
	bySite   map[string]int
	byClient map[quotaAccount]int
}

// A client counts as using little while it holds at most 1/lightClientQuotaDivisor of a quota.
const lightClientQuotaDivisor = 256

func newFairQuota(limit int) *fairQuota {
	return &fairQuota{limit: limit, bySite: map[string]int{}, byClient: map[quotaAccount]int{}}
}

func (q *fairQuota) tryAcquire(h quotaAccount) bool {
	h.client = clientAddressForQuota(h.client)
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.bySite[h.site]
	share := q.limit - (q.total - taken)
	if h.shares {
		share -= share / 4
	}
	if q.byClient[h] > q.limit/lightClientQuotaDivisor {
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

func (q *fairQuota) release(h quotaAccount) { q.releaseMany(h, 1) }

func (q *fairQuota) releaseMany(h quotaAccount, n int) {
	h.client = clientAddressForQuota(h.client)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total -= n
	decrementCount(q.bySite, h.site, n)
	decrementCount(q.byClient, h, n)
}

func decrementCount[K comparable](counts map[K]int, key K, n int) {
	if counts[key] -= n; counts[key] == 0 {
		delete(counts, key)
	}
}

func (q *fairQuota) isNearlyFull() bool { return q.used() > q.limit-q.limit/4 }

func (q *fairQuota) used() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.total
}

// clientAddressForQuota reduces an IPv6 address to its /64 network, because a single client usually controls the whole network.
func clientAddressForQuota(a netip.Addr) netip.Addr {
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().Addr()
	}
	return a
}
