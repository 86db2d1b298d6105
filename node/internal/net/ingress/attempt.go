package ingress

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	maxAttempts = 3
	// crashShows is how long a program that dies takes to close its listener, after its connections.
	crashShows = 50 * time.Millisecond
)

// attempt is one request's use of a connection.
type attempt struct {
	*upstreamConn
	reused      bool
	releaseSlot func() // of max_requests; nil without a limit
}

func (a *attempt) freeSlot() {
	if a.releaseSlot != nil {
		a.releaseSlot()
	}
}

// breakage is what is known about an attempt that got no response.
type breakage struct {
	unsent      bool  // no byte of the request has left
	repeatable  bool  // the request changes nothing, and has no body
	socketErr   error // nil if the connection has not ended
	replaced    bool  // the instance had left the route, as before a planned stop
	crossed     bool  // a used connection ended so soon that the server may have closed it as idle
	resetBefore bool  // an earlier attempt was reset
}

// repetition says whether a request is sent again.
type repetition int

const (
	never   repetition = iota
	ifAlive            // to the same instance, if that still listens
	anywhere
)

func (b breakage) wasReset() bool {
	return errors.Is(b.socketErr, syscall.ECONNRESET) || errors.Is(b.socketErr, syscall.EPIPE)
}

// repetition spares the instances a request that may have killed one. When a program ends, the kernel closes the connections
// whose requests it has read, and resets the others. Relays and links keep that difference.
func (b breakage) repetition() repetition {
	closedByInstance := b.socketErr == nil || errors.Is(b.socketErr, io.EOF) || errors.Is(b.socketErr, io.ErrUnexpectedEOF)
	switch {
	case b.unsent:
		return anywhere
	case !b.repeatable:
		return never
	case b.replaced:
		return anywhere
	case b.wasReset() && b.resetBefore: // a few programs reset what they have read
		return never
	case !closedByInstance: // the request was unread, or the node is lost
		return anywhere
	case b.crossed:
		return ifAlive
	}
	return never
}

// send sends a request to an instance. It tries again only if that cannot do any harm twice.
func (x *exchange) send(r *http.Request, s *search, connect func(context.Context, *search) (*attempt, error)) (*http.Response, error) {
	if s.outside != "" && !countHop(r.Header) {
		return nil, errLoop
	}
	b, ctx := x.server.balancer, r.Context()
	s.repeatable = r.Body == nil && isSafe(r.Method)
	resetBefore := false
	a, err := connect(ctx, s)
	for err == nil {
		x.upstream.Store(a)
		x.turn.reachInstance()
		s.node = a.pool.node
		if s.mayWrite {
			x.noteWrite()
		}
		writes, began := a.socket.writes.Load(), time.Now()
		var response *http.Response
		if response, err = x.roundTrip(a, r); err == nil {
			return response, nil
		}
		if ctx.Err() != nil || len(s.broke)+1 == maxAttempts {
			break
		}
		broke := breakage{
			unsent:     a.socket.writes.Load() == writes && !x.upload.touched.Load(),
			repeatable: s.repeatable, socketErr: a.socket.failure(), replaced: !b.offers(a.upstreamConn), resetBefore: resetBefore,
			crossed: a.reused && time.Since(began) < b.limits.crossing+a.dialTook,
		}
		resetBefore = resetBefore || broke.wasReset() && !a.reused
		switch broke.repetition() {
		case never:
		case ifAlive:
			if a, err = b.redial(ctx, x.upstream.Swap(nil)); err == nil {
				s.broke = append(s.broke, s.node)
			}
		case anywhere:
			x.releaseUpstream()
			s.broke = append(s.broke, s.node)
			s.outage = true
			a, err = connect(ctx, s)
		}
	}
	return nil, err
}

// offers reports whether the route still has the instance of a connection.
func (b *balancer) offers(c *upstreamConn) bool {
	route, _, _ := b.route(c.pool.destination)
	return slices.ContainsFunc(route.Upstreams, c.leadsTo)
}

// redial replaces an attempt with one at the same instance, unless that has crashed.
func (b *balancer) redial(ctx context.Context, old *attempt) (*attempt, error) {
	b.mu.Lock()
	old.pool.inFlight++
	b.mu.Unlock()
	b.release(old.upstreamConn)
	wait.For(ctx, crashShows)
	u := old.upstream
	u.MustListen = true
	c, err := b.dial(ctx, old.pool, u)
	if err != nil {
		old.freeSlot()
		return nil, err
	}
	return &attempt{upstreamConn: c, releaseSlot: old.releaseSlot}, nil
}

// roundTrip lets a request with a slot outlast its visitor. Few programs notice a closed connection, so only the response
// shows that there is room for the next one.
func (x *exchange) roundTrip(a *attempt, r *http.Request) (*http.Response, error) {
	if a.releaseSlot == nil || a.pool.h2c || x.ctx.Err() != nil { // servers of HTTP/2 do cancel their work
		return a.RoundTrip(r)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	var response *http.Response
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		response, err = a.RoundTrip(r.WithContext(ctx)) //nolint:bodyclose // by the caller, or by cancel
	}()
	select {
	case <-done:
		context.AfterFunc(x.ctx, cancel)
		return response, err
	case <-x.ctx.Done():
	}
	x.upstream.Store(nil)
	x.isWaiting = false // its memory stays in use
	go func() {
		wait.For(x.server.running, x.server.limits.abandoned, done)
		cancel()
		<-done
		a.Close()
		x.server.balancer.end(a)
		x.server.waiting.release(x.holder)
	}()
	return nil, x.ctx.Err()
}

func (x *exchange) releaseUpstream() {
	if a := x.upstream.Swap(nil); a != nil {
		x.server.balancer.end(a)
	}
}

// end frees the connection first, so that the next request in the queue finds it.
func (b *balancer) end(a *attempt) {
	b.release(a.upstreamConn)
	a.freeSlot()
}

func (c *upstreamConn) leadsTo(u routing.Upstream) bool {
	return u.Node == c.upstream.Node && u.Version == c.upstream.Version
}
