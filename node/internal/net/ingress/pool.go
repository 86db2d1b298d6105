package ingress

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	sweepInterval          = 100 * time.Millisecond
	lastWords              = 5 * time.Second
	maxResponseHeaderBytes = 1 << 20
	// signOfLife is for how long a response shows that its node is alive.
	signOfLife = 20 * time.Millisecond
)

type poolKey struct {
	destination
	node    string
	sibling routing.Sibling
}

// pool has the connections to one upstream. That of http.Transport cannot bound their age.
type pool struct {
	poolKey
	idleTimeout time.Duration
	inFlight    int // requests, also those that still dial
	avoidUntil  time.Time
	open        []*upstreamConn // those that may take a request, the last used last
}

// upstreamConn is a connection to an instance. With HTTP/2 several requests share it.
type upstreamConn struct {
	*http.ClientConn
	socket   *upstreamSocket
	pool     *pool
	upstream routing.Upstream
	dialTook time.Duration // at least a round trip
	expires  time.Time
	lastUsed time.Time
	requests int
	retired  bool // it is closed after its last request
}

// upstreamSocket counts writes and notes its end, which shows whether an instance may have seen a request.
type upstreamSocket struct {
	net.Conn
	writes  atomic.Int64
	failed  atomic.Pointer[error]
	closed  chan struct{}
	closing sync.Once
}

// Write delays an error until the reader is done. A service may refuse an upload and close, and the transport would drop that response.
func (s *upstreamSocket) Write(b []byte) (int, error) {
	s.writes.Add(1)
	n, err := s.Conn.Write(b)
	if err != nil {
		s.note(err)
		wait.For(context.Background(), lastWords, s.closed)
	}
	return n, err
}

func (s *upstreamSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if err != nil {
		s.note(err)
	}
	return n, err
}

// note keeps the first error, unless the transport has caused it by closing.
func (s *upstreamSocket) note(err error) {
	select {
	case <-s.closed:
	default:
		s.failed.CompareAndSwap(nil, &err)
	}
}

func (s *upstreamSocket) failure() error {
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

// pool returns the pool for a key, perhaps a new one. b.mu is held.
func (b *balancer) pool(key poolKey) *pool {
	p := b.pools[key]
	if p == nil {
		p = &pool{poolKey: key, idleTimeout: b.limits.poolIdle}
		b.pools[key] = p
	}
	return p
}

func (p *pool) take(u routing.Upstream, now time.Time) *upstreamConn {
	for i, c := range slices.Backward(p.open) {
		usable := c.current(u, now) && c.Reserve() == nil
		if !usable || !p.h2c {
			p.open = slices.Delete(p.open, i, i+1)
		}
		if usable {
			c.requests++
			return c
		}
		c.retire()
	}
	return nil
}

// retireSilent closes the connection that take would return, if that has given no sign of life. It reports whether it did.
func (p *pool) retireSilent(now time.Time) bool {
	last := len(p.open) - 1
	if p.h2c || last < 0 || now.Sub(p.open[last].lastUsed) < signOfLife {
		return false
	}
	p.open[last].retire()
	p.open = p.open[:last]
	return true
}

// current reports whether the connection may carry another request to u.
func (c *upstreamConn) current(u routing.Upstream, now time.Time) bool {
	return c.leadsTo(u) && now.Before(c.expires) && (c.requests > 0 || now.Sub(c.lastUsed) < c.pool.idleTimeout)
}

func (c *upstreamConn) retire() {
	if c.retired = true; c.requests == 0 {
		go func() { // closing TLS may block
			c.Close()
			c.socket.Close() // after an upgrade the ClientConn no longer owns it
		}()
	}
}

// dial opens a connection for a request that choose has counted.
func (b *balancer) dial(ctx context.Context, p *pool, u routing.Upstream) (*upstreamConn, error) {
	c := &upstreamConn{socket: &upstreamSocket{closed: make(chan struct{})}, pool: p, upstream: u, requests: 1}
	transport := &http.Transport{
		DisableCompression: true, MaxResponseHeaderBytes: maxResponseHeaderBytes, Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: b.limits.window},
		DialContext: func(ctx context.Context, _, _ string) (_ net.Conn, err error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			c.socket.Conn, err = b.open(ctx, p.destination, u)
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
	b.sweepLater()
	if err != nil {
		if p.inFlight--; ctx.Err() == nil {
			p.avoidUntil = time.Now().Add(avoidFor)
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
	b.sweepLater()
	if c.retired || spent {
		c.retire()
	} else if !p.h2c {
		p.open = append(p.open, c)
	}
}

// sweep closes the connections that no request will use. They would keep an instance from stopping or sleeping.
func (b *balancer) sweep() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sweepDue = false
	now := time.Now()
	for key, p := range b.pools {
		route, _, _ := b.route(p.destination)
		p.open = slices.DeleteFunc(p.open, func(c *upstreamConn) bool {
			if !slices.ContainsFunc(route.Upstreams, func(u routing.Upstream) bool { return c.current(u, now) }) {
				c.retire()
			}
			return c.retired
		})
		if len(p.open) > 0 || now.Before(p.avoidUntil) {
			b.sweepLater()
		} else if p.inFlight == 0 {
			delete(b.pools, key)
		}
	}
}

// sweepLater needs b.mu.
func (b *balancer) sweepLater() {
	if !b.sweepDue {
		b.sweepDue = true
		time.AfterFunc(sweepInterval, b.sweep)
	}
}
