package ingress

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	maxConnections = 32768
	maxHeld        = 8192
	maxHeaderBytes = 64 << 10
	maxStreams     = 250       // of one connection of HTTP/2 or 3
	maxBuffered    = 256 << 20 // of all requests together
	maxCompressing = 256       // responses, each with about a megabyte of memory
	// maxAttempts bounds how often a request is sent, because it may be what crashes the instances.
	maxAttempts = 3
)

// limits are the bounds that tests shorten.
type limits struct {
	connections int
	requests    int
	held        int
	buffered    int           // bytes
	auth        time.Duration // for the whole answer of a forward authentication
	header      time.Duration // for a handshake, and for a request's header
	keepAlive   time.Duration // between a client's requests; above the 60 s of most balancers, so that they close first
	client      time.Duration // of silence while the client has to send or read
	response    time.Duration // of silence before the response begins
	hold        time.Duration // for an instance
	poolIdle    time.Duration // below the 2 s of gunicorn and the 5 s of Node.js, so that we close first
	poolAge     time.Duration
	drain       time.Duration // for the last request of an idle connection, and for all of HTTP/3
}

func defaultLimits() limits {
	l := limits{
		connections: maxConnections, requests: maxConnections, held: maxHeld, buffered: maxBuffered, auth: 30 * time.Second,
		header: 10 * time.Second, keepAlive: 2 * time.Minute, client: time.Minute, response: 5 * time.Minute, hold: time.Minute,
		poolIdle: time.Second, poolAge: routing.PoolAge, drain: 10 * time.Second,
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil { // an eighth is left for traffic between services
		l.connections, l.requests = int(min(maxConnections, files.Cur/8*5)), int(min(maxConnections, files.Cur/4))
	}
	return l
}

// quota bounds a number of connections or requests. Its last eighth is kept for clients that have little, so one cannot lock out the others.
type quota struct {
	limit int

	mu       sync.Mutex
	total    int
	byClient map[netip.Addr]int
}

// modestShare is the part of a quota up to which a client has little.
const modestShare = 256

func newQuota(limit int) *quota { return &quota{limit: limit, byClient: map[netip.Addr]int{}} }

func (q *quota) take(client netip.Addr) bool {
	client = subscriber(client)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.total >= q.limit || q.total >= q.limit-q.limit/8 && q.byClient[client] > q.limit/modestShare {
		return false
	}
	q.total++
	q.byClient[client]++
	return true
}

func (q *quota) release(client netip.Addr) {
	client = subscriber(client)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total--
	if q.byClient[client]--; q.byClient[client] == 0 {
		delete(q.byClient, client)
	}
}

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
