package forward

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	unknownRouteWait    = 2 * time.Second        // how long a client waits for its route, because the kernel may redirect a connection before the proxy knows the route
	sharedPortLoopDelay = 100 * time.Millisecond // slows a forwarding loop: the keeper (process supervisor) may learn later than the proxy that a port is no longer shared
	acceptRetryPause    = 100 * time.Millisecond
)

// ServeFront forwards the connections that the kernel redirects to the proxy; their local address identifies the route. It returns when l is closed
// and all connections have ended. When ctx ends, it closes l and resets them.
func (f *Forwarder) ServeFront(ctx context.Context, l net.Listener) {
	f.serveRedirectedConns(ctx, l, decodeRouteAddress)
}

func (f *Forwarder) serveRedirectedConns(ctx context.Context, l net.Listener, read addressDecoder) {
	var conns sync.WaitGroup
	defer conns.Wait()
	acceptLoop(ctx, l, func(c net.Conn) {
		to, ok := read(c.LocalAddr().(*net.TCPAddr).AddrPort().Addr())
		if !ok {
			splice.Reset(c)
			return
		}
		caller, isGateway := routing.CallerAt(c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr())
		s := upstreamSearch{ownClient: true, failIfNotListening: isGateway && !caller.Waits, confirm: isGateway, visitor: caller.Container}
		conns.Go(func() { f.serveRoute(ctx, to, s, c, &conns) })
	})
}

// Serve forwards one client connection to an upstream of a route, and returns when the connection has ended. When ctx ends, the connection is reset.
func (f *Forwarder) Serve(ctx context.Context, id routing.RouteID, client net.Conn) {
	var open sync.WaitGroup
	defer open.Wait()
	f.serveRoute(ctx, redirectDestination{id: id}, upstreamSearch{}, client, &open)
}

func (f *Forwarder) serveRoute(ctx context.Context, to redirectDestination, s upstreamSearch, client net.Conn, open *sync.WaitGroup) {
	if r := f.awaitRoute(ctx, client, to.route); r != nil {
		if s.target, s.number = r.Target, to.number; !r.ToContainers {
			s.visitor = netip.Addr{}
		}
		f.forwardClient(ctx, s, client, open)
	}
}

// SharedTargets returns the shared ports (open on every node) of all systems.
func SharedTargets(s *state.State) (targets []routing.Target) {
	for _, r := range s.Reservations.All() {
		if r.Resource == "ports" && r.Scope == state.PortShared {
			targets = append(targets, routing.Target{System: r.System, Service: r.Service, Port: r.Name})
		}
	}
	return slices.Compact(targets)
}

// ServeShared is like ServeFront, but forwards every connection to target. It serves a shared port, or the old port of a moved service.
func (f *Forwarder) ServeShared(ctx context.Context, l net.Listener, target routing.Target) {
	var conns sync.WaitGroup
	defer conns.Wait()
	acceptLoop(ctx, l, func(c net.Conn) {
		conns.Go(func() {
			r := f.awaitRoute(ctx, c, func(t *indexedRoutingTable) *route { return t.byTarget[target] })
			if r == nil {
				return
			}
			if len(r.Systems) > 0 && !isFromThisMachine(c) {
				f.resetClient(c)
				return
			}
			if r.Shared == 0 { // the keeper (process supervisor) may send the connection back here, so slow down that loop
				wait.For(ctx, sharedPortLoopDelay)
			}
			s := upstreamSearch{target: target, shared: true}
			if r.ShowsVisitors && !isFromThisMachine(c) {
				s.visitor = c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
			}
			f.forwardClient(ctx, s, c, &conns)
		})
	})
}

func isFromThisMachine(c net.Conn) bool {
	from := c.RemoteAddr().(*net.TCPAddr).IP
	return from.IsLoopback() || from.Equal(c.LocalAddr().(*net.TCPAddr).IP)
}

// awaitRoute returns a client's route, waiting briefly if it is unknown. If none appears, it resets the client and returns nil. All waiting clients
// share one service's connection limit.
func (f *Forwarder) awaitRoute(ctx context.Context, client net.Conn, find func(*indexedRoutingTable) *route) *route {
	splice.Guard(client)
	if r := find(f.table.Load()); r != nil {
		return r
	}
	if release, ok := f.slots.tryAcquire("", ""); ok {
		defer release()
		if t := f.awaitRoutingTable(ctx, unknownRouteWait, func(t *indexedRoutingTable) bool { return find(t) != nil }); t != nil {
			return find(t)
		}
	}
	f.resetClient(client)
	return nil
}

// resetClient resets a client connection, because an orderly close would look like an empty response.
func (f *Forwarder) resetClient(client net.Conn) {
	f.counts.refused.Add(1)
	splice.Reset(client)
}

func (f *Forwarder) acquireConnSlot(target routing.Target) (release func(), err error) {
	release, ok := f.slots.tryAcquire(target.System, target.Service)
	if ok {
		return release, nil
	}
	if f.counts.overLimit.Add(1); f.cfg.AtLimit != nil {
		f.cfg.AtLimit(target)
	}
	return nil, errors.New("too many connections")
}

// forwardClient connects a client to an upstream. It may return while data is still flowing; open counts the connection until it ends.
func (f *Forwarder) forwardClient(ctx context.Context, s upstreamSearch, client net.Conn, open *sync.WaitGroup) {
	release, err := f.acquireConnSlot(s.target)
	if err != nil {
		splice.Reset(client)
		return
	}
	o := f.connectToAnyUpstream(ctx, s)
	if o.err != nil {
		f.cfg.Log.Debug("no upstream took a client", "service", s.target.Service, "port", s.target.Port, "err", o.err)
		release()
		f.resetClient(client)
		return
	}
	if s.confirm {
		Agree(client)
	}
	ctx, cancel := context.WithCancel(ctx)
	unwatch := f.resetWhenForbidden(func(t *indexedRoutingTable) bool {
		if s.datagrams { // end a UDP flow when its instance leaves the route, because UDP has no close
			now, _ := t.upstreamOnNode(s.target, o.upstream.Node)
			return now.Address != o.upstream.Address || now.LastResort && !o.upstream.LastResort
		}
		return t.mustResetConns(s.target, o.upstream.Node) || !s.shared && t.hasFailedOver(s.target, o.upstream.Node)
	}, func() { splice.Reset(client); cancel() })
	open.Add(1)
	f.copyBothDirections(ctx, o.stream, client, func() { unwatch(); cancel(); release(); open.Done() })
}

// acceptLoop accepts connections until the listener fails or ctx ends. It then closes the listener, so that no client waits in its backlog.
func acceptLoop(ctx context.Context, l net.Listener, take func(net.Conn)) {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		switch c, err := l.Accept(); {
		case err == nil:
			take(c)
		case isTemporaryAcceptError(err):
			wait.For(ctx, acceptRetryPause)
		default:
			return
		}
	}
}

func isTemporaryAcceptError(err error) bool {
	transient := []error{syscall.ECONNABORTED, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EINTR}
	return slices.ContainsFunc(transient, func(e error) bool { return errors.Is(err, e) })
}
