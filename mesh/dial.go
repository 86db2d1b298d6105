package mesh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	dialTimeout = 5 * time.Second // of Dial when ctx has no deadline
	dialStagger = 200 * time.Millisecond
)

// Dial opens a stream of protocol p to the node with that id. It reuses an existing connection, even one that the peer
// dialled. Blobs and proxied streams share one connection, all other protocols another. Without a deadline in ctx, Dial
// takes at most 5 s. The net.Conn is a *Conn.
//
// Errors: ErrUnknownNode, ErrUnreachable, ErrUnauthorized (one side does not accept the other), ErrImpostor (another
// node is at its addresses). If the peer does not serve the protocol, the first read returns ErrNotServed.
func (m *Mesh) Dial(ctx context.Context, id string, p Proto) (net.Conn, error) {
	ctx, cancel := m.bounded(ctx, dialTimeout)
	defer cancel()
	c, err := m.dialStream(ctx, id, p)
	if err != nil {
		return nil, fmt.Errorf("dial %q: %w", id, err)
	}
	return c, nil
}

// bounded gives ctx a deadline if it has none, and ends it with the mesh.
func (m *Mesh) bounded(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	var cancel context.CancelFunc
	if _, ok := ctx.Deadline(); ok {
		ctx, cancel = context.WithCancel(ctx)
	} else {
		ctx, cancel = context.WithTimeout(ctx, d)
	}
	stop := context.AfterFunc(m.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// dialStream opens a stream, and retries once if the cached link turns out to be dead.
func (m *Mesh) dialStream(ctx context.Context, id string, p Proto) (*Conn, error) {
	var err error
	for range 2 {
		var l *link
		if l, err = m.linkTo(ctx, id, p.class()); err != nil {
			return nil, err
		}
		var c *Conn
		if c, err = l.open(ctx, p); err == nil {
			return c, nil
		}
		if l.alive() || ctx.Err() != nil {
			return nil, err
		}
	}
	return nil, err
}

// linkTo returns a live link to the node, dialling if need be.
func (m *Mesh) linkTo(ctx context.Context, id string, c class) (*link, error) {
	k := linkKey{id, c}
	if l := m.links.pick(k); l != nil {
		return l, nil
	}
	if id == m.id.ID {
		return nil, ErrSelf
	}
	ctx, needless := context.WithCancel(ctx)
	defer needless()
	leave, err := m.links.enter(ctx, k, needless)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if l := m.links.pick(k); l != nil {
		leave()
		return l, nil
	}
	l, err := m.dialPatiently(ctx, k, leave)
	if err != nil {
		if back := m.links.pick(k); back != nil { // the peer has dialled us meanwhile
			return back, nil
		}
		return nil, err
	}
	return l, nil
}

// dialPatiently dials the node, and calls leave when other dials need not wait any more. If the node has answered
// anything by the end of ctx, the dial goes on for the next caller. Otherwise callers with less patience than a
// handshake takes would never get a link.
func (m *Mesh) dialPatiently(ctx context.Context, k linkKey, leave func()) (*link, error) {
	var l *link
	var err error
	begun, done := time.Now(), make(chan struct{})
	leave = sync.OnceFunc(leave)
	dial, cancel := context.WithTimeout(m.ctx, handshakeTimeout+helloTimeout)
	finish := func() { cancel(); leave(); close(done) }
	if !m.spawn(func(context.Context) { defer finish(); l, err = m.race(dial, k) }) {
		finish()
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, net.ErrClosed)
	}
	select {
	case <-done:
		return l, err
	case <-ctx.Done():
	}
	if m.links.pick(k) != nil {
		leave() // the dial goes on, because the peer may be using its link already
	} else if !m.Heard(k.id).After(begun) {
		cancel()
		if <-done; err == nil {
			return l, nil
		}
		return nil, fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return nil, fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
}

// race dials the node's addresses, and the path that a search finds. A known relay goes first.
func (m *Mesh) race(ctx context.Context, k linkKey) (*link, error) {
	addrs := m.table.candidates(k.id)
	if len(addrs) == 0 {
		return nil, ErrUnknownNode
	}
	ctx, refused := context.WithCancel(ctx)
	defer refused()
	var directErr error
	var directOver atomic.Bool
	direct := func(ctx context.Context) (l *link, _ error) {
		defer directOver.Store(true)
		l, directErr = raceEach(ctx, addrs, func(ctx context.Context, addr string) (*link, error) {
			return m.dialAddr(ctx, addr, k.id, k.class)
		})
		if errors.Is(directErr, ErrUnauthorized) {
			refused()
		}
		return l, directErr
	}
	detour := func(ctx context.Context) (*link, error) {
		to, ok := m.paths.awaitWorkingPath(ctx, k.id, directOver.Load)
		if !ok || slices.Contains(addrs, to.String()) {
			return nil, errNoDetour
		}
		return m.dialIP(ctx, to, k.id, k.class)
	}
	type attempt func(context.Context) (*link, error)
	attempts := []attempt{direct, detour}
	if m.Via(k.id) != "" {
		slices.Reverse(attempts)
	}
	l, err := raceEach(ctx, attempts, func(ctx context.Context, try attempt) (*link, error) { return try(ctx) })
	if errors.Is(err, errNoDetour) {
		return nil, directErr
	}
	return l, err
}

var errNoDetour = errors.New("no other path")

// raceEach calls try for each item of list, which must not be empty. Each try starts 200 ms after the previous one, or
// as soon as one fails. The first success wins and cancels the others.
func raceEach[T, L any](ctx context.Context, list []T, try func(context.Context, T) (*L, error)) (*L, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		l   *L
		err error
	}
	results := make(chan result, len(list))
	next := time.NewTimer(0)
	defer next.Stop()
	var errs []error
	for started := 0; len(errs) < len(list); {
		var due <-chan time.Time
		if started < len(list) {
			due = next.C
		}
		select {
		case <-due:
			item := list[started]
			started++
			next.Reset(dialStagger)
			go func() {
				l, err := try(ctx, item)
				results <- result{l, err}
			}()
		case r := <-results:
			if r.err == nil {
				return r.l, nil
			}
			errs = append(errs, r.err)
			next.Reset(0)
		}
	}
	return nil, errors.Join(errs...)
}

// Addresses returns each host:port at which a node may be, the best first.
func (m *Mesh) Addresses(id string) []string { return m.table.candidates(id) }

// dialAddr connects to the node at addr and exchanges hellos. An empty want accepts any member. The returned link is already in m.links.
func (m *Mesh) dialAddr(ctx context.Context, addr, want string, c class) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout+helloTimeout)
	defer cancel()
	ips, err := resolve(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return raceEach(ctx, ips, func(ctx context.Context, ip netip.AddrPort) (*link, error) {
		l, err := m.dialIP(ctx, ip, want, c)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", ip, err)
		}
		return l, nil
	})
}

func (m *Mesh) dialIP(ctx context.Context, to netip.AddrPort, want string, c class) (*link, error) {
	var v verdict
	qc, err := m.tr.Dial(ctx, net.UDPAddrFromAddrPort(to), m.clientTLS(want, c, &v), quicConfig(c))
	if err != nil {
		if err = v.or(err); timedOut(err) || errors.Is(err, context.Canceled) {
			return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return nil, dialError(err)
	}
	l, err := newLink(m, qc, c, true)
	if err == nil {
		err = l.greet(ctx)
	}
	if err == nil {
		err = m.adopt(l)
	}
	if err != nil {
		_ = qc.CloseWithError(connBadHello, "")
		return nil, err
	}
	return l, nil
}

// dialError maps the error of a failed handshake to one of this package's errors.
func dialError(err error) error {
	if errors.Is(err, ErrImpostor) || errors.Is(err, ErrUnauthorized) || errors.Is(err, ErrSelf) {
		return err
	}
	if err = connError(err); errors.Is(err, ErrReset) {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return err
}

// resolve turns HOST:PORT into IP addresses. A literal IP address needs no lookup.
func resolve(ctx context.Context, addr string) ([]netip.AddrPort, error) {
	if a, err := netip.ParseAddrPort(addr); err == nil {
		return []netip.AddrPort{plain(a)}, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("resolve %q: %w", addr, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return nil, fmt.Errorf("resolve %q: port must be 1 to 65535", addr)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, fmt.Errorf("resolve %q: %w", addr, err)
	}
	if len(ips) == 0 {
		return nil, fmt.Errorf("resolve %q: no address", addr)
	}
	var out []netip.AddrPort
	for _, ip := range ips[:min(len(ips), maxAddrs)] {
		out = append(out, plain(netip.AddrPortFrom(ip, uint16(n))))
	}
	return out, nil
}
