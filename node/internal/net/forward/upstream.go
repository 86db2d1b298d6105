package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	holdFor         = time.Minute // as an address does
	dialTimeout     = 5 * time.Second
	lastResortAfter = 2 * time.Second // a healthy upstream that is merely slow has so long
	firstPause      = 20 * time.Millisecond
	lastPause       = time.Second
)

var errLeftRoute = errors.New("the instance has just stopped receiving new connections")

// outcome is the result of an attempt at an upstream.
type outcome struct {
	upstream routing.Upstream
	stream   Stream
	err      error
}

// search is the way of one client to an upstream.
type search struct {
	target    routing.Target
	number    uint16 // see Request
	confirm   bool   // the client waits for a line
	impatient bool   // it does not wait for a running container to listen
	datagrams bool
	ownClient bool       // see Request
	visitor   netip.Addr // see Request
	shared    bool       // the client came through this node's address of the target, which must not lead it here again

	pending, failed, declined map[string]bool // by node
}

// candidates returns the upstreams that a search has not tried in this round.
func (f *Forwarder) candidates(t *table, r *route, s *search) (left []candidate) {
	for _, u := range r.Upstreams {
		if s.pending[u.Node] || s.failed[u.Node] || s.shared && r.Shared != 0 && u.Node == t.Node {
			continue
		}
		c := candidate{u, f.peer(u.Node).reputation.standing()}
		if c.LastResort = u.LastResort || s.declined[u.Node]; c.LastResort {
			c.standing += lastResort
		}
		if t.Peers[u.Node].Down {
			c.standing++
		}
		left = append(left, c)
	}
	return left
}

// connect finds an upstream that takes a client, and waits for one if the route expects it. Attempts overlap, so a silent node
// delays a client only briefly.
func (f *Forwarder) connect(ctx context.Context, s search) outcome {
	f.counts.held.Add(1)
	defer f.counts.held.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, holdFor)
	defer cancel()
	s.pending, s.failed, s.declined = map[string]bool{}, map[string]bool{}, map[string]bool{}
	results, pause := make(chan outcome), wait.Backoff{First: firstPause, Most: lastPause}
	last := outcome{err: fmt.Errorf("%s is active nowhere", s.target.Service)}
	var patientUntil time.Time
	for {
		t := f.table.Load()
		r := t.byTarget[s.target]
		if r == nil {
			return last
		}
		var trying *reputation
		var replaced <-chan struct{}
		var delay time.Duration
		if left := f.candidates(t, r, &s); len(left) == 0 {
			if len(s.pending) == 0 && (!r.Expected || s.impatient && errors.Is(last.err, errNotListening) || t.Refuses(r.Route)) {
				return last
			}
			delay, replaced = pause.Next(), t.replaced
		} else if next := choose(left, r.turn.Add(1)); next.LastResort && len(s.pending) > 0 && time.Now().Before(patientUntil) {
			delay = time.Until(patientUntil)
		} else {
			if !next.LastResort {
				patientUntil = time.Now().Add(lastResortAfter)
			}
			trying = &f.peer(next.Node).reputation
			s.pending[next.Node], delay = true, trying.stagger()
			f.attempt(ctx, Request{Target: s.target, Number: s.number, Datagrams: s.datagrams, OwnClient: s.ownClient, Visitor: s.visitor}, next.Upstream, results)
		}
		select {
		case last = <-results:
			if last.err == nil {
				return last
			}
			s.note(last)
			continue
		case <-time.After(delay):
		case <-replaced:
		case <-ctx.Done():
			return last
		}
		if trying != nil {
			trying.suspect(overdue)
		} else if replaced != nil && r.Expected { // the next round
			clear(s.failed)
		}
	}
}

// note records an attempt that has failed.
func (s *search) note(o outcome) {
	node := o.upstream.Node
	delete(s.pending, node)
	if errors.Is(o.err, errLastResort) && !s.declined[node] {
		s.declined[node] = true
	} else {
		s.failed[node] = true
	}
}

// attempt tries an upstream in the background. It goes on when ctx ends, so that later clients profit from what it learns.
func (f *Forwarder) attempt(ctx context.Context, req Request, u routing.Upstream, results chan<- outcome) {
	req.Node, req.Insist = u.Node, u.LastResort
	f.background(func() {
		o := outcome{upstream: u}
		o.stream, o.err = f.reach(u, req)
		select {
		case results <- o:
		case <-ctx.Done():
			if o.err == nil {
				o.stream.Reset()
			}
		}
	})
}

func (f *Forwarder) reach(u routing.Upstream, req Request) (stream Stream, err error) {
	p, began := f.peer(u.Node), time.Now()
	switch {
	case u.Node == f.table.Load().Node:
		var c net.Conn
		if c, err = f.dialOwn(f.life, u, req); err != nil {
			return nil, err
		}
		f.counts.local.Add(1)
		stream = Plain{c}
	case f.cfg.Mesh != nil:
		stream, err = f.cfg.Mesh(f.life, req)
	default:
		var l *link
		if l, err = p.open(f.life, req); err == nil && req.Datagrams {
			l.expectAcks(flowAckTimeout)
		}
		stream = Plain{l}
	}
	if answered(err) {
		p.reputation.answered(time.Since(began))
	} else {
		p.reputation.suspect(unreachable)
	}
	if err != nil {
		return nil, fmt.Errorf("node %.8s: %w", u.Node, err)
	}
	return stream, nil
}

// DialUpstream implements routing.Dialer. Another node declines if it knows its instance to be ill, unless u is a LastResort.
// It gives up on an upstream that leaves the table: its node may answer after a partition, when its instance has been taken over.
func (f *Forwarder) DialUpstream(ctx context.Context, target routing.Target, u routing.Upstream) (net.Conn, error) {
	if f.cfg.Mesh != nil {
		return nil, errors.ErrUnsupported
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	_, offered := f.table.Load().upstream(target, u.Node)
	defer f.watch(func(t *table) bool {
		_, stays := t.upstream(target, u.Node)
		return offered && !stays || t.cutOff(target, u.Node)
	}, func() { giveUp(errLeftRoute) })()
	results := make(chan outcome)
	f.attempt(ctx, Request{Target: target, Number: u.Number, Sibling: u.Sibling, MustListen: u.MustListen}, u, results)
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case o := <-results:
		if o.err != nil {
			return nil, o.err
		}
		c := o.stream.(Plain).Conn
		if l, ok := c.(*link); ok {
			disproved := f.table.Load().dead(target, u.Node) // the node has just answered; without an agent the table does not learn that
			l.onClose.Store(new(f.watch(func(t *table) bool { return t.cutOff(target, u.Node) || !disproved && t.dead(target, u.Node) }, l.Reset)))
		}
		return c, nil
	}
}

// dialOwn connects to this node's upstream, and checks afterwards that the table still offers it. The agent takes an instance from its
// address only once the table has dropped it, so the connection is not one that the address holds in vain.
func (f *Forwarder) dialOwn(ctx context.Context, u routing.Upstream, req Request) (net.Conn, error) {
	if req.isForSyncer() {
		return syncer.Dial(f.cfg.Dir, req.Target.System)
	}
	if req.Target.Port == routing.AnyPort {
		return f.enter(req)
	}
	if req.MustListen && handoff.Holds(f.cfg.Dir, u.Address) {
		return nil, errWouldHold
	}
	c, err := f.dialAddress(ctx, u.Address, req)
	if err != nil {
		return nil, err
	}
	if now, ok := f.table.Load().upstream(req.Target, u.Node); !ok || now.LastResort && !u.LastResort && !req.Insist {
		c.Close()
		return nil, errLeftRoute
	}
	return c, nil
}

// dialAddress has the keeper connect if the client wants one of several instances, or is a visitor to be shown. If it cannot,
// the address holds the client or chooses for it.
func (f *Forwarder) dialAddress(ctx context.Context, address string, req Request) (net.Conn, error) {
	if (req.Sibling != 0 || req.Visitor.IsValid()) && !req.Datagrams {
		entry := handoff.Entry{Address: address, Index: req.Sibling.Index(), Visitor: req.Visitor}
		if req.Sibling == 0 {
			entry.Index = rand.Int() // any
		}
		if c, err := handoff.Enter(f.cfg.Dir, entry); err == nil {
			return c, nil
		}
	}
	return dialInstance(ctx, address, req)
}

// dialInstance connects to an address of this node, from that address's host. Servers may trust 127.0.0.1, which the kernel would
// choose for any loopback address. For all others it chooses the host by itself.
func dialInstance(ctx context.Context, address string, req Request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	if to, err := netip.ParseAddrPort(address); err == nil && to.Addr().IsLoopback() {
		dialer.LocalAddr = &net.TCPAddr{IP: to.Addr().AsSlice()}
		if req.Datagrams {
			dialer.LocalAddr = &net.UDPAddr{IP: to.Addr().AsSlice()}
		}
	}
	dialer.Control = func(_, _ string, c syscall.RawConn) error {
		if dialer.LocalAddr != nil {
			setOption(c, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) // else all destinations share one range of ports
		}
		setOption(c, unix.SOL_SOCKET, unix.SO_PRIORITY, int(cmp.Or(req.clientTag, routing.OwnTag)))
		return nil
	}
	if !req.Datagrams {
		return splice.DialNear(ctx, func(ctx context.Context) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", address) })
	}
	c, err := dialer.DialContext(ctx, "udp", address)
	if err != nil {
		return nil, err
	}
	return frameSocket(c.(*net.UDPConn)), nil
}
