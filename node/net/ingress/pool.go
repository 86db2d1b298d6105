package ingress

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	poolCleanupInterval            = 100 * time.Millisecond
	responseAfterWriteErrorTimeout = 5 * time.Second
	maxResponseHeaderBytes         = 1 << 20
	// recentResponseWindow is how long a response counts as proof that its node is alive.
	recentResponseWindow = 20 * time.Millisecond
)

type poolKey struct {
	upstreamDestination
	node    string
	sibling routing.Sibling
}

// connPool holds the connections to one upstream. The pool of http.Transport is not used, because it cannot limit a connection's age.
type connPool struct {
	poolKey
	idleTimeout time.Duration
	inFlight    int // running requests, including those that are still dialing
	avoidUntil  time.Time
	open        []*upstreamConn // connections that can take a request, the most recently used last
}

// upstreamConn is an HTTP connection to a service instance. With HTTP/2, several requests share it.
type upstreamConn struct {
	*http.ClientConn
	socket   *upstreamSocket
	pool     *connPool
	upstream routing.Upstream
	dialTook time.Duration // how long the dial took, which is an upper bound of the round-trip time
	expires  time.Time
	lastUsed time.Time
	requests int
	retired  bool // takes no new requests, and is closed after the last one
}

// upstreamSocket counts writes and records the first error, which together show whether the instance may have received a request.
type upstreamSocket struct {
	net.Conn
	writes  atomic.Int64
	failed  atomic.Pointer[error]
	closed  chan struct{}
	closing sync.Once
}

// Write delays an error until the response has been read. A service may reject an upload and close, and the transport would drop that response.
func (s *upstreamSocket) Write(b []byte) (int, error) {
	s.writes.Add(1)
	n, err := s.Conn.Write(b)
	if err != nil {
		s.recordError(err)
		wait.For(context.Background(), responseAfterWriteErrorTimeout, s.closed)
	}
	return n, err
}

func (s *upstreamSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if err != nil {
		s.recordError(err)
	}
	return n, err
}

// recordError stores the socket's first error, unless the transport caused it by closing the socket.
func (s *upstreamSocket) recordError(err error) {
	select {
	case <-s.closed:
	default:
		s.failed.CompareAndSwap(nil, &err)
	}
}

func (s *upstreamSocket) firstError() error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *upstreamSocket) Close() error {
	s.closing.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

func (s *upstreamSocket) CloseWrite() error { return closeWrite(s.Conn) }

// poolFor returns the connection pool for key, and creates it if needed. The caller must hold b.mu.
func (b *balancer) poolFor(key poolKey) *connPool {
	p := b.pools[key]
	if p == nil {
		p = &connPool{poolKey: key, idleTimeout: b.limits.poolIdle}
		b.pools[key] = p
	}
	return p
}

func (p *connPool) takeConn(u routing.Upstream, now time.Time) *upstreamConn {
	for i, c := range slices.Backward(p.open) {
		usable := c.isReusableFor(u, now) && c.Reserve() == nil
		if !usable || !p.h2c {
			p.open = slices.Delete(p.open, i, i+1)
		}
		if usable {
			c.requests++
			return c
		}
		c.closeWhenIdle()
	}
	return nil
}

// retireIfNotRecentlyUsed closes the connection that takeConn would return, unless it has just received a response. It reports whether it closed one.
func (p *connPool) retireIfNotRecentlyUsed(now time.Time) bool {
	last := len(p.open) - 1
	if p.h2c || last < 0 || now.Sub(p.open[last].lastUsed) < recentResponseWindow {
		return false
	}
	p.open[last].closeWhenIdle()
	p.open = p.open[:last]
	return true
}

func (c *upstreamConn) isReusableFor(u routing.Upstream, now time.Time) bool {
	return c.isConnectedTo(u) && now.Before(c.expires) && (c.requests > 0 || now.Sub(c.lastUsed) < c.pool.idleTimeout)
}

func (c *upstreamConn) closeWhenIdle() {
	if c.retired = true; c.requests == 0 {
		go func() { // in a goroutine, because closing a TLS connection may block
			c.Close()
			c.socket.Close() // after a protocol upgrade, the ClientConn no longer owns the socket
		}()
	}
}

// dial opens a connection for a request that pickUpstream has already counted as in flight.
func (b *balancer) dial(ctx context.Context, p *connPool, u routing.Upstream) (*upstreamConn, error) {
	c := &upstreamConn{socket: &upstreamSocket{closed: make(chan struct{})}, pool: p, upstream: u, requests: 1}
	transport := &http.Transport{
		DisableCompression: true, MaxResponseHeaderBytes: maxResponseHeaderBytes, Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: b.limits.window},
		DialContext: func(ctx context.Context, _, _ string) (_ net.Conn, err error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			c.socket.Conn, err = b.dialDestination(ctx, p.upstreamDestination, u)
			return c.socket, err
		},
	}
	transport.Protocols.SetHTTP1(!p.h2c)
	transport.Protocols.SetUnencryptedHTTP2(p.h2c)
	var err error
	began := time.Now()
	c.ClientConn, err = transport.NewClientConn(ctx, "http", u.Address)
	c.dialTook = time.Since(began)

	b.mu.Lock()
	defer b.mu.Unlock()
	b.scheduleCleanup()
	if err != nil {
		if p.inFlight--; ctx.Err() == nil {
			p.avoidUntil = time.Now().Add(unreachablePenaltyPeriod)
		}
		return nil, err
	}
	c.expires = time.Now().Add(b.limits.poolAge)
	if p.h2c {
		p.open = append(p.open, c)
	}
	return c, nil
}

func (b *balancer) release(c *upstreamConn) {
	p, now := c.pool, time.Now()
	spent := !p.h2c && c.Available() == 0
	b.mu.Lock()
	defer b.mu.Unlock()
	p.inFlight--
	c.requests--
	c.lastUsed = now
	b.scheduleCleanup()
	if c.retired || spent {
		c.closeWhenIdle()
	} else if !p.h2c {
		p.open = append(p.open, c)
	}
}

// closeStaleConns closes the pooled connections that no request will use again. They would keep an instance from stopping or sleeping.
func (b *balancer) closeStaleConns() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cleanupScheduled = false
	now := time.Now()
	for key, p := range b.pools {
		route, _, _ := b.route(p.upstreamDestination)
		p.open = slices.DeleteFunc(p.open, func(c *upstreamConn) bool {
			if !slices.ContainsFunc(route.Upstreams, func(u routing.Upstream) bool { return c.isReusableFor(u, now) }) {
				c.closeWhenIdle()
			}
			return c.retired
		})
		if len(p.open) > 0 || now.Before(p.avoidUntil) {
			b.scheduleCleanup()
		} else if p.inFlight == 0 {
			delete(b.pools, key)
		}
	}
}

// scheduleCleanup makes sure that closeStaleConns runs soon. The caller must hold b.mu.
func (b *balancer) scheduleCleanup() {
	if !b.cleanupScheduled {
		b.cleanupScheduled = true
		time.AfterFunc(poolCleanupInterval, b.closeStaleConns)
	}
}
