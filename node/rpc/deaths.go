package rpc

import (
	"cmp"
	"context"
	"net"
	"sync"

	"github.com/isonomia-mesh/isonomia/mesh"
)

// ErrNodeIsDown is the answer of a node that was not asked because it is down, or that died during a call.
const ErrNodeIsDown = AbsentError("it is down")

// Dialer opens a stream to a node.
type Dialer func(ctx context.Context, node string, p mesh.Proto) (net.Conn, error)

// UntilDeath returns a Dialer whose attempts and streams fail with ErrNodeIsDown as soon as awaitDeath returns for their node. So no call needs a
// timeout of its own for a dead node. awaitDeath must also return when its context ends.
func (dial Dialer) UntilDeath(awaitDeath func(ctx context.Context, node string, p mesh.Proto)) Dialer {
	all := &watchedNodes{awaitDeath: awaitDeath, byDestination: map[destination]*watchedNode{}}
	return func(ctx context.Context, node string, p mesh.Proto) (net.Conn, error) {
		alive, release := all.watch(node, p)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(alive, cancel)()
		conn, err := dial(ctx, node, p)
		if err != nil {
			defer release()
			return nil, cmp.Or(context.Cause(alive), err)
		}
		c := &watchedConn{Conn: conn, alive: alive}
		stop := context.AfterFunc(alive, c.reset)
		c.release = sync.OnceFunc(func() { stop(); release() })
		return c, nil
	}
}

// watchedNodes runs awaitDeath once for each destination to which there are streams.
type watchedNodes struct {
	awaitDeath func(ctx context.Context, node string, p mesh.Proto)

	mu            sync.Mutex
	byDestination map[destination]*watchedNode
}

type destination struct {
	node  string
	proto mesh.Proto
}

type watchedNode struct {
	alive   context.Context
	end     context.CancelCauseFunc
	streams int
}

// watch returns a context that ends with the node's death.
func (all *watchedNodes) watch(node string, p mesh.Proto) (alive context.Context, release func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	w := all.byDestination[destination{node, p}]
	if w == nil || w.alive.Err() != nil {
		w = &watchedNode{}
		w.alive, w.end = context.WithCancelCause(context.Background())
		all.byDestination[destination{node, p}] = w
		go func() {
			all.awaitDeath(w.alive, node, p)
			w.end(ErrNodeIsDown)
		}()
	}
	w.streams++
	return w.alive, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if w.streams--; w.streams == 0 {
			w.end(net.ErrClosed)
		}
	}
}

type watchedConn struct {
	net.Conn
	alive   context.Context
	release func()
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.explain(err)
}

func (c *watchedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

func (c *watchedConn) explain(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(context.Cause(c.alive), err)
}

// CloseWrite passes on the end of a forwarded session's input.
func (c *watchedConn) CloseWrite() error {
	if stream, ok := c.Conn.(*mesh.Conn); ok {
		return stream.CloseWrite()
	}
	return c.Close()
}

func (c *watchedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// reset drops what has not been delivered, so that a node that returns carries out no request that has failed.
func (c *watchedConn) reset() {
	if stream, ok := c.Conn.(*mesh.Conn); ok {
		stream.Reset()
	}
	_ = c.Conn.Close()
}
