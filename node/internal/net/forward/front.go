package forward

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	routeLag    = 2 * time.Second        // the kernel may learn of a route before the proxy does
	addressLag  = 100 * time.Millisecond // the keeper may learn later than the proxy that a shared port is not passed on
	acceptPause = 100 * time.Millisecond
)

// ServeFront serves connections whose local address names their route. It returns when l is closed and they have ended.
// The end of ctx closes l and resets them.
func (f *Forwarder) ServeFront(ctx context.Context, l net.Listener) { f.serveFront(ctx, l, mainFront) }

func (f *Forwarder) serveFront(ctx context.Context, l net.Listener, read front) {
	var conns sync.WaitGroup
	defer conns.Wait()
	accept(ctx, l, func(c net.Conn) {
		to, ok := read(c.LocalAddr().(*net.TCPAddr).AddrPort().Addr())
		if !ok {
			splice.Reset(c)
			return
		}
		source := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
		s := search{ownClient: true, impatient: source == routing.FirstSource, confirm: source == routing.FirstSource || source == routing.RepeatSource}
		conns.Go(func() { f.serveRoute(ctx, to, s, c, &conns) })
	})
}

// Serve leads a client to an upstream of a route, and returns when its connection has ended. The end of ctx resets it.
func (f *Forwarder) Serve(ctx context.Context, id routing.RouteID, client net.Conn) {
	var open sync.WaitGroup
	defer open.Wait()
	f.serveRoute(ctx, destination{id: id}, search{}, client, &open)
}

func (f *Forwarder) serveRoute(ctx context.Context, to destination, s search, client net.Conn, open *sync.WaitGroup) {
	if r := f.awaitRoute(ctx, client, to.route); r != nil {
		s.target, s.number = r.Target, to.number
		f.serve(ctx, s, client, open)
	}
}

// SharedTargets returns the shared ports of all systems, if the proxy serves them.
func SharedTargets(s *state.State) (targets []routing.Target) {
	if s.Version < state.NetworkVersion {
		return nil
	}
	for _, r := range s.Reservations.All() {
		if r.Resource == "ports" && r.Scope == state.PortShared {
			targets = append(targets, routing.Target{System: r.System, Service: r.Service, Port: r.Name})
		}
	}
	return slices.Compact(targets)
}

// ServeShared is like ServeFront, for a listener behind this node's address of a shared or former port.
func (f *Forwarder) ServeShared(ctx context.Context, l net.Listener, target routing.Target) {
	var conns sync.WaitGroup
	defer conns.Wait()
	accept(ctx, l, func(c net.Conn) {
		conns.Go(func() {
			r := f.awaitRoute(ctx, c, func(t *table) *route { return t.byTarget[target] })
			if r == nil {
				return
			}
			if len(r.Systems) > 0 && !fromThisMachine(c) {
				f.refuse(c)
				return
			}
			if r.Shared == 0 { // the client may come round again; not at full speed
				wait.For(ctx, addressLag)
			}
			s := search{target: target, shared: true}
			if r.ShowsVisitors && !fromThisMachine(c) {
				s.visitor = c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
			}
			f.serve(ctx, s, c, &conns)
		})
	})
}

func fromThisMachine(c net.Conn) bool {
	from := c.RemoteAddr().(*net.TCPAddr).IP
	return from.IsLoopback() || from.Equal(c.LocalAddr().(*net.TCPAddr).IP)
}

// awaitRoute returns the route of a client, or refuses it. The clients of unknown routes are bounded like those of one service.
func (f *Forwarder) awaitRoute(ctx context.Context, client net.Conn, find func(*table) *route) *route {
	splice.Guard(client)
	if r := find(f.table.Load()); r != nil {
		return r
	}
	if release, ok := f.slots.take("", ""); ok {
		defer release()
		if t := f.awaitTable(ctx, routeLag, func(t *table) bool { return find(t) != nil }); t != nil {
			return find(t)
		}
	}
	f.refuse(client)
	return nil
}

// refuse resets a client: an orderly end would look like an empty answer.
func (f *Forwarder) refuse(client net.Conn) {
	f.counts.refused.Add(1)
	splice.Reset(client)
}

func (f *Forwarder) takeSlot(target routing.Target) (release func(), err error) {
	release, ok := f.slots.take(target.System, target.Service)
	if ok {
		return release, nil
	}
	if f.counts.overLimit.Add(1); f.cfg.AtLimit != nil {
		f.cfg.AtLimit(target)
	}
	return nil, errors.New("too many connections")
}

// serve may return while the connection goes on. open counts it until it has ended.
func (f *Forwarder) serve(ctx context.Context, s search, client net.Conn, open *sync.WaitGroup) {
	release, err := f.takeSlot(s.target)
	if err != nil {
		splice.Reset(client)
		return
	}
	o := f.connect(ctx, s)
	if o.err != nil {
		f.cfg.Log.Debug("no upstream took a client", "service", s.target.Service, "port", s.target.Port, "err", o.err)
		release()
		f.refuse(client)
		return
	}
	if s.confirm {
		Agree(client)
	}
	ctx, cancel := context.WithCancel(ctx)
	unwatch := f.watch(func(t *table) bool {
		if s.datagrams { // no instance ends a flow when it leaves
			now, _ := t.upstream(s.target, o.upstream.Node)
			return now.Address != o.upstream.Address || now.LastResort && !o.upstream.LastResort
		}
		return t.cutOff(s.target, o.upstream.Node) || !s.shared && t.failedOver(s.target, o.upstream.Node)
	}, func() { splice.Reset(client); cancel() })
	open.Add(1)
	f.join(ctx, o.stream, client, func() { unwatch(); cancel(); release(); open.Done() })
}

// accept takes connections until the listener fails or ctx ends. It then closes the listener, so that nobody waits there.
func accept(ctx context.Context, l net.Listener, take func(net.Conn)) {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		switch c, err := l.Accept(); {
		case err == nil:
			take(c)
		case isTemporary(err):
			wait.For(ctx, acceptPause)
		default:
			return
		}
	}
}

// isTemporary reports whether accepting may succeed later: a connection was given up before it was taken, or there are no
// descriptors at the moment.
func isTemporary(err error) bool {
	for _, e := range []error{syscall.ECONNABORTED, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EINTR} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
