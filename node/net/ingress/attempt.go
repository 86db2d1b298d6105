package ingress

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	maxAttempts = 3
	// crashDetectionDelay is how long a crashing program may keep its listener open after it has closed its connections.
	crashDetectionDelay = 50 * time.Millisecond
)

type upstreamAttempt struct {
	*upstreamConn
	reused      bool
	releaseSlot func() // frees the request's slot under max_requests; nil without that limit
}

func (a *upstreamAttempt) freeRequestSlot() {
	if a.releaseSlot != nil {
		a.releaseSlot()
	}
}

// attemptFailure describes an attempt that got no response, for deciding whether a retry is safe.
type attemptFailure struct {
	unsent         bool  // no byte of the request was sent
	repeatable     bool  // the request has a safe method (such as GET) and no body
	socketErr      error // nil if the connection has not ended
	replaced       bool  // the instance had been removed from the route, as happens before a planned stop
	racedIdleClose bool  // a reused connection ended so quickly that the server may have just closed it for being idle
	resetBefore    bool  // an earlier attempt of this request got a TCP reset
}

type retryPolicy int

const (
	retryNever        retryPolicy = iota
	retrySameInstance             // retry only on the same instance, and only if it still listens
	retryAnyInstance
)

func (b attemptFailure) wasReset() bool {
	return errors.Is(b.socketErr, syscall.ECONNRESET) || errors.Is(b.socketErr, syscall.EPIPE)
}

// retryPolicy avoids retrying a request that may have crashed an instance. When a program exits, the kernel closes the connections whose requests it
// has read, and resets the others. Connections relayed between nodes preserve that difference.
func (b attemptFailure) retryPolicy() retryPolicy {
	closedByInstance := b.socketErr == nil || errors.Is(b.socketErr, io.EOF) || errors.Is(b.socketErr, io.ErrUnexpectedEOF)
	switch {
	case b.unsent:
		return retryAnyInstance
	case !b.repeatable:
		return retryNever
	case b.replaced:
		return retryAnyInstance
	case b.wasReset() && b.resetBefore: // a few programs reset a connection even after reading the request, so stop at the second reset
		return retryNever
	case !closedByInstance: // the instance never read the request, or its node is unreachable
		return retryAnyInstance
	case b.racedIdleClose:
		return retrySameInstance
	}
	return retryNever
}

// sendWithRetries sends a request to an instance. It retries only if processing the request twice can do no harm.
func (x *httpExchange) sendWithRetries(r *http.Request, s *upstreamSelection, connect func(context.Context, *upstreamSelection) (*upstreamAttempt, error)) (*http.Response, error) {
	if s.outside != "" && !addCDNLoopHeader(r.Header) {
		return nil, errLoop
	}
	b, ctx := x.server.balancer, r.Context()
	s.repeatable = r.Body == nil && isSafeMethod(r.Method)
	resetBefore := false
	a, err := connect(ctx, s)
	for err == nil {
		x.upstream.Store(a)
		x.wait.markConnected()
		s.node = a.pool.node
		if s.mayWrite {
			x.recordPossibleMirrorWrite()
		}
		writes, began := a.socket.writes.Load(), time.Now()
		var response *http.Response
		if response, err = x.roundTrip(a, r); err == nil {
			return response, nil
		}
		if ctx.Err() != nil || len(s.failedNodes)+1 == maxAttempts {
			break
		}
		broke := attemptFailure{
			unsent:     a.socket.writes.Load() == writes && !x.upload.touched.Load(),
			repeatable: s.repeatable, socketErr: a.socket.firstError(), replaced: !b.isUpstreamStillInRoute(a.upstreamConn), resetBefore: resetBefore,
			racedIdleClose: a.reused && time.Since(began) < b.limits.crossing+a.dialTook,
		}
		resetBefore = resetBefore || broke.wasReset() && !a.reused
		switch broke.retryPolicy() {
		case retryNever:
		case retrySameInstance:
			if a, err = b.redialSameInstance(ctx, x.upstream.Swap(nil)); err == nil {
				s.failedNodes = append(s.failedNodes, s.node)
			}
		case retryAnyInstance:
			x.releaseUpstream()
			s.failedNodes = append(s.failedNodes, s.node)
			s.outage = true
			a, err = connect(ctx, s)
		}
	}
	return nil, err
}

func (b *balancer) isUpstreamStillInRoute(c *upstreamConn) bool {
	route, _, _ := b.route(c.pool.upstreamDestination)
	return slices.ContainsFunc(route.Upstreams, c.isConnectedTo)
}

// redialSameInstance replaces an attempt with a new connection to the same instance. It fails if that instance has crashed.
func (b *balancer) redialSameInstance(ctx context.Context, old *upstreamAttempt) (*upstreamAttempt, error) {
	b.mu.Lock()
	old.pool.inFlight++
	b.mu.Unlock()
	b.release(old.upstreamConn)
	wait.For(ctx, crashDetectionDelay)
	u := old.upstream
	u.MustListen = true
	c, err := b.dial(ctx, old.pool, u)
	if err != nil {
		old.freeRequestSlot()
		return nil, err
	}
	return &upstreamAttempt{upstreamConn: c, releaseSlot: old.releaseSlot}, nil
}

// roundTrip keeps a request that holds a max_requests slot running after its client has left. Few programs notice a closed connection, so only the
// response shows that the instance has room for the next request.
func (x *httpExchange) roundTrip(a *upstreamAttempt, r *http.Request) (*http.Response, error) {
	if a.releaseSlot == nil || a.pool.h2c || x.ctx.Err() != nil { // HTTP/2 servers do notice a cancelled request, and stop their work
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
	x.isWaiting = false // the goroutine below releases the quota of waiting requests, because the request's memory stays in use
	go func() {
		wait.For(x.server.running, x.server.limits.abandoned, done)
		cancel()
		<-done
		a.Close()
		x.server.balancer.finishAttempt(a)
		x.server.waiting.release(x.holder)
	}()
	return nil, x.ctx.Err()
}

func (x *httpExchange) releaseUpstream() {
	if a := x.upstream.Swap(nil); a != nil {
		x.server.balancer.finishAttempt(a)
	}
}

// finishAttempt releases the connection before the max_requests slot, so that the next queued request can reuse the connection.
func (b *balancer) finishAttempt(a *upstreamAttempt) {
	b.release(a.upstreamConn)
	a.freeRequestSlot()
}

func (c *upstreamConn) isConnectedTo(u routing.Upstream) bool {
	return u.Node == c.upstream.Node && u.Version == c.upstream.Version
}
