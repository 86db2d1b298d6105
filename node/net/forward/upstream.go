package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	upstreamWaitTimeout = time.Minute // how long a client waits for an upstream; the keeper (process supervisor) holds clients equally long
	dialTimeout         = 5 * time.Second
	lastResortDelay     = 2 * time.Second // how long a slow but healthy upstream may take before a last-resort upstream is tried
	minRetryDelay       = 20 * time.Millisecond
	maxRetryDelay       = time.Second
)

var errUpstreamRemoved = errors.New("the instance has just stopped receiving new connections")

type dialResult struct {
	upstream routing.Upstream
	stream   Stream
	err      error
}

type upstreamSearch struct {
	target             routing.Target
	number             uint16 // the port number, used if target.Port is routing.AnyPort
	confirm            bool   // the client expects a confirmation line once an instance has accepted
	failIfNotListening bool   // refuse the client at once if the container runs but does not listen
	datagrams          bool
	ownClient          bool       // the client runs on this node, and did not come from outside
	visitor            netip.Addr // the IP address of an outside client or of a container, if the instance should see it as the source
	shared             bool       // the client came through this node's shared port, so it must not be sent to that port again

	pending, failed, declined map[string]bool // ids of the nodes that are being dialled, that have failed, and that declined because their instance is a last resort
}

// untriedUpstreams returns the route's upstreams that the search has not tried in this round, with their health.
func (f *Forwarder) untriedUpstreams(t *indexedRoutingTable, r *route, s *upstreamSearch) (left []candidateUpstream) {
	for _, u := range r.Upstreams {
		if s.pending[u.Node] || s.failed[u.Node] || s.shared && r.Shared != 0 && u.Node == t.Node {
			continue
		}
		c := candidateUpstream{u, f.peerByID(u.Node).history.health()}
		if c.LastResort = u.LastResort || s.declined[u.Node]; c.LastResort {
			c.health += upstreamLastResort
		}
		if t.Peers[u.Node].Down {
			c.health++
		}
		left = append(left, c)
	}
	return left
}

// connectToAnyUpstream finds an upstream that accepts a client, and waits if the route expects an instance to appear. Attempts overlap, so an unresponsive node
// delays a client only briefly.
func (f *Forwarder) connectToAnyUpstream(ctx context.Context, s upstreamSearch) dialResult {
	f.counts.held.Add(1)
	defer f.counts.held.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, upstreamWaitTimeout)
	defer cancel()
	s.pending, s.failed, s.declined = map[string]bool{}, map[string]bool{}, map[string]bool{}
	results, pause := make(chan dialResult), wait.Backoff{First: minRetryDelay, Most: maxRetryDelay}
	last := dialResult{err: fmt.Errorf("%s is active nowhere", s.target.Service)}
	var patientUntil time.Time
	for {
		t := f.table.Load()
		r := t.byTarget[s.target]
		if r == nil {
			return last
		}
		var trying *dialHistory
		var replaced <-chan struct{}
		var delay time.Duration
		if left := f.untriedUpstreams(t, r, &s); len(left) == 0 {
			if len(s.pending) == 0 && (!r.Expected || s.failIfNotListening && errors.Is(last.err, errNotListening) || t.Refuses(r.Route)) {
				return last
			}
			delay, replaced = pause.Next(), t.replaced
		} else if next := chooseUpstream(left, r.turn.Add(1)); next.LastResort && len(s.pending) > 0 && time.Now().Before(patientUntil) {
			delay = time.Until(patientUntil)
		} else {
			if !next.LastResort {
				patientUntil = time.Now().Add(lastResortDelay)
			}
			trying = &f.peerByID(next.Node).history
			s.pending[next.Node], delay = true, trying.hedgeDelay()
			f.startDial(ctx, Request{Target: s.target, Number: s.number, Datagrams: s.datagrams, OwnClient: s.ownClient, Visitor: s.visitor}, next.Upstream, results)
		}
		select {
		case last = <-results:
			if last.err == nil {
				return last
			}
			s.recordFailure(last)
			continue
		case <-time.After(delay):
		case <-replaced:
		case <-ctx.Done():
			return last
		}
		if trying != nil {
			trying.recordFailure(upstreamSlow)
		} else if replaced != nil && r.Expected { // start a new round, in which all upstreams are tried again
			clear(s.failed)
		}
	}
}

// recordFailure notes a failed attempt. A node that declined because its instance is a last resort gets a second try.
func (s *upstreamSearch) recordFailure(o dialResult) {
	node := o.upstream.Node
	delete(s.pending, node)
	if errors.Is(o.err, errLastResort) && !s.declined[node] {
		s.declined[node] = true
	} else {
		s.failed[node] = true
	}
}

// startDial tries an upstream in the background. The attempt continues after ctx ends, so that later clients benefit from its result.
func (f *Forwarder) startDial(ctx context.Context, req Request, u routing.Upstream, results chan<- dialResult) {
	req.Node, req.Insist = u.Node, u.LastResort
	f.runInBackground(func() {
		o := dialResult{upstream: u}
		o.stream, o.err = f.connectToUpstream(u, req)
		select {
		case results <- o:
		case <-ctx.Done():
			if o.err == nil {
				o.stream.Reset()
			}
		}
	})
}

func (f *Forwarder) connectToUpstream(u routing.Upstream, req Request) (stream Stream, err error) {
	p, began := f.peerByID(u.Node), time.Now()
	switch {
	case u.Node == f.table.Load().Node:
		var c net.Conn
		if c, err = f.dialLocalUpstream(f.life, u, req); err != nil {
			return nil, err
		}
		f.counts.local.Add(1)
		stream = Plain{c}
	case f.cfg.Mesh != nil:
		stream, err = f.cfg.Mesh(f.life, req)
	default:
		var l *proxyTLSLink
		if l, err = p.openConnection(f.life, req); err == nil && req.Datagrams {
			l.setAckTimeout(flowAckTimeout)
		}
		stream = Plain{l}
	}
	if nodeAnswered(err) {
		p.history.recordAnswer(time.Since(began))
	} else {
		p.history.recordFailure(upstreamUnreachable)
	}
	if err != nil {
		return nil, fmt.Errorf("node %.8s: %w", u.Node, err)
	}
	return stream, nil
}

// DialUpstream implements routing.Dialer. Another node declines if it knows that its instance is unhealthy, unless u.LastResort is set. The dial is
// abandoned if the upstream leaves the table, because its node may answer after a partition, when the service has already failed over.
func (f *Forwarder) DialUpstream(ctx context.Context, target routing.Target, u routing.Upstream) (net.Conn, error) {
	if f.cfg.Mesh != nil {
		return nil, errors.ErrUnsupported
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	_, offered := f.table.Load().upstreamOnNode(target, u.Node)
	defer f.resetWhenForbidden(func(t *indexedRoutingTable) bool {
		_, stays := t.upstreamOnNode(target, u.Node)
		return offered && !stays || t.mustResetConns(target, u.Node)
	}, func() { giveUp(errUpstreamRemoved) })()
	results := make(chan dialResult)
	f.startDial(ctx, Request{Target: target, Number: u.Number, Sibling: u.Sibling, MustListen: u.MustListen}, u, results)
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case o := <-results:
		if o.err != nil {
			return nil, o.err
		}
		c := o.stream.(Plain).Conn
		if l, ok := c.(*proxyTLSLink); ok {
			disproved := f.table.Load().isPresumedDead(target, u.Node) // the node has just answered, so a table that calls it dead is wrong; it may stay wrong while no agent runs
			l.onClose.Store(new(f.resetWhenForbidden(func(t *indexedRoutingTable) bool {
				return t.mustResetConns(target, u.Node) || !disproved && t.isPresumedDead(target, u.Node)
			}, l.Reset)))
		}
		return c, nil
	}
}

// dialLocalUpstream connects to this node's own upstream, and then checks that the table still lists it. The agent removes an instance from its address only
// after the table has dropped it, so the connection cannot be left waiting at an address without an instance.
func (f *Forwarder) dialLocalUpstream(ctx context.Context, u routing.Upstream, req Request) (net.Conn, error) {
	if req.isForMirrorSyncer() {
		return syncer.Dial(f.cfg.Dir, req.Target.System)
	}
	if req.Target.Port == routing.AnyPort {
		return f.dialContainerPort(req)
	}
	c, err := f.dialAddress(ctx, u.Address, req)
	if err != nil {
		return nil, err
	}
	if now, ok := f.table.Load().upstreamOnNode(req.Target, u.Node); !ok || now.LastResort && !u.LastResort && !req.Insist {
		c.Close()
		return nil, errUpstreamRemoved
	}
	return c, nil
}

// dialAddress connects to a local service address. The keeper (process supervisor) connects instead if a particular instance is wanted, or if the
// instances are containers, which the address would reach only by a relay. If none listens, the connection waits at the address.
func (f *Forwarder) dialAddress(ctx context.Context, address string, req Request) (net.Conn, error) {
	r := f.table.Load().byTarget[req.Target]
	toContainers := r != nil && r.ToContainers
	if (req.Sibling != 0 || toContainers) && !req.Datagrams {
		entry := handoff.Entry{Address: address, Index: req.Sibling.Index(), Visitor: req.Visitor}
		if req.Sibling == 0 {
			entry.Index = int(r.localTurn.Add(1) % math.MaxInt32)
		}
		if c, err := handoff.Enter(f.cfg.Dir, entry); err == nil {
			return c, nil
		}
	}
	if req.MustListen && handoff.Holds(f.cfg.Dir, address) {
		return nil, errNoInstanceListening
	}
	if toContainers && state.ContainerRange.Contains(req.Visitor) {
		req.source = routing.Caller{Container: req.Visitor}.Source()
	}
	return dialInstance(ctx, address, req)
}

// dialInstance connects to an address of this node, with that address's IP as the source unless the request has one. For a loopback address the kernel
// would otherwise use 127.0.0.1, which servers may trust.
func dialInstance(ctx context.Context, address string, req Request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	dialer := net.Dialer{KeepAliveConfig: linkKeepAlive}
	if to, err := netip.ParseAddrPort(address); err == nil && (to.Addr().IsLoopback() || to.Addr().Is4() && req.source.IsValid()) {
		source := to.Addr()
		if source.Is4() {
			source = cmp.Or(req.source, source)
		}
		dialer.LocalAddr = &net.TCPAddr{IP: source.AsSlice()}
		if req.Datagrams {
			dialer.LocalAddr = &net.UDPAddr{IP: source.AsSlice()}
		}
	}
	dialer.Control = func(_, _ string, c syscall.RawConn) error {
		if dialer.LocalAddr != nil {
			trySetSockopt(c, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) // choose the source port at connect time, or all destinations would share one range of source ports
		}
		trySetSockopt(c, unix.SOL_SOCKET, unix.SO_PRIORITY, int(cmp.Or(req.clientTag, routing.OwnTag)))
		return nil
	}
	if !req.Datagrams {
		return splice.DialNear(ctx, func(ctx context.Context) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", address) })
	}
	c, err := dialer.DialContext(ctx, "udp", address)
	if err != nil {
		return nil, err
	}
	return newDatagramStream(c.(*net.UDPConn)), nil
}
