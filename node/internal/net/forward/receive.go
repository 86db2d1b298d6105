package forward

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/isonomia-mesh/isonomia/internal/mirror/relay"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxWaiting     = 256 // links without a request: of one member, from one member's address, and of all strangers together
	strangerRate   = 100 // handshakes a second
	requestTimeout = 40 * time.Second
	lastRequests   = time.Second            // for links that wait when the listener is closed
	upstreamLag    = 250 * time.Millisecond // the asking node may have a newer table
)

var errHandedOver = errors.New("the connection was handed over to a mirror's replication relay")

// linkServer accepts the links of other proxies.
type linkServer struct {
	f         *Forwarder
	tls       *tls.Config
	strangers *rate.Limiter
	conns     sync.WaitGroup

	mu      sync.Mutex         // guards what follows
	waiting map[string][]*link // oldest first; by node id, by a member's host, or "" for strangers
	seenAt  map[string]string  // by node id: the host from which it last came, which may be that of a NAT
	proven  map[string]bool    // those hosts
}

// ServeLinks is like ServeFront, for the TCP port at which other nodes reach this one.
func (f *Forwarder) ServeLinks(ctx context.Context, listener net.Listener) {
	s := &linkServer{f: f, strangers: rate.NewLimiter(strangerRate, maxWaiting),
		waiting: map[string][]*link{}, seenAt: map[string]string{}, proven: map[string]bool{},
		tls: f.identity.config(func(node string) bool { return f.table.Load().member(node) })}
	admitting, stop := context.WithCancel(ctx)
	defer stop()
	accept(ctx, listener, func(c net.Conn) {
		source := s.sourceOf(c)
		tcp, ok := c.(*net.TCPConn)
		if !ok || source == "" && !s.strangers.Allow() {
			f.counts.strangers.Add(1)
			splice.Reset(c)
			return
		}
		l := f.newLink(tcp, tls.Server, s.tls)
		s.conns.Go(func() {
			if node, line, err := s.admit(admitting, l, source); err != nil {
				_ = l.Conn.Close()
			} else {
				f.answer(ctx, l, node, line, &s.conns)
			}
		})
	})
	defer time.AfterFunc(lastRequests, stop).Stop()
	s.conns.Wait()
}

// sourceOf returns the host that a connection comes from, or "" if no member is known there.
func (s *linkServer) sourceOf(c net.Conn) string {
	host := hostOf(c.RemoteAddr().String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proven[host] || s.f.table.Load().sources[host] {
		return host
	}
	return ""
}

// admit waits for the handshake and the request.
func (s *linkServer) admit(ctx context.Context, l *link, source string) (node, line string, err error) {
	defer context.AfterFunc(ctx, l.Reset)()
	leave := s.wait(source, l, 2*handshakeTimeout)
	if relay.Calls(l.records.TCPConn) {
		defer leave()
		return "", "", cmp.Or(relay.HandOver(s.f.cfg.Dir, l.records.TCPConn), errHandedOver)
	}
	err = l.tls.Handshake()
	if leave(); err != nil {
		s.f.counts.strangers.Add(1)
		s.f.cfg.Log.Debug("handshake refused", "from", l.RemoteAddr(), "err", err)
		return "", "", err
	}
	node, host := nodeOf(l.tls.ConnectionState()), hostOf(l.RemoteAddr().String())
	s.mu.Lock()
	delete(s.proven, s.seenAt[node])
	s.seenAt[node], s.proven[host] = host, true
	s.mu.Unlock()
	defer s.wait(node, l, requestTimeout)()
	line, err = ReadLine(l)
	return node, line, err
}

// wait puts a link in a queue. A full queue loses its oldest link, so silent ones cannot keep others out.
func (s *linkServer) wait(queue string, l *link, timeout time.Duration) (leave func()) {
	_ = l.SetDeadline(time.Now().Add(timeout))
	var oldest *link
	s.mu.Lock()
	if s.waiting[queue] = append(s.waiting[queue], l); len(s.waiting[queue]) > maxWaiting {
		oldest, s.waiting[queue] = s.waiting[queue][0], s.waiting[queue][1:]
	}
	s.mu.Unlock()
	if oldest != nil {
		oldest.Reset()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.waiting[queue] = slices.DeleteFunc(s.waiting[queue], func(other *link) bool { return other == l }); len(s.waiting[queue]) == 0 {
			delete(s.waiting, queue)
		}
	}
}

// answer serves a link. open counts it until it has ended.
func (f *Forwarder) answer(ctx context.Context, l *link, from, line string, open *sync.WaitGroup) {
	req, err := ParseRequest(line)
	switch {
	case err != nil:
	case f.cfg.Mesh != nil && from == f.table.Load().Node:
		err = f.passToMesh(ctx, l, req)
	default:
		err = f.Receive(ctx, from, req, func(ctx context.Context, instance net.Conn, done func()) {
			Agree(l)
			open.Add(1)
			f.join(ctx, Plain{instance}, l, func() { done(); open.Done() })
		})
	}
	if err != nil {
		Refuse(l, err)
	}
}

// passToMesh is the agent's service to its own proxy.
func (f *Forwarder) passToMesh(ctx context.Context, l *link, req Request) error {
	release, err := f.takeSlot(req.Target)
	if err != nil {
		return err
	}
	defer release()
	stream, err := f.cfg.Mesh(ctx, req)
	if !answered(err) {
		f.cfg.Log.Debug("cannot forward a service's connection through the agents", "node", req.Node, "err", err)
		return errNoWay
	}
	if err == nil {
		Agree(l)
		stream.Join(ctx, l)
	}
	return err
}

// Receive connects another node to this node's own upstream of a route, and calls join, whose context ends if the other node is
// removed, or this one is fenced. done must be called when the connection has ended.
// Otherwise Receive returns why the request is refused.
func (f *Forwarder) Receive(ctx context.Context, from string, req Request, join func(ctx context.Context, instance net.Conn, done func())) error {
	if req.Question.From.IsValid() && f.table.Load().member(from) {
		return f.answerQuestion(req.Question)
	}
	t := f.awaitTable(ctx, upstreamLag, func(t *table) bool {
		_, ok := t.upstream(req.Target, t.Node)
		ok = ok && t.Peers[from].MayUse(t.byTarget[req.Target].Route)
		return (ok || req.isForSyncer()) && req.Node == t.Node && t.member(from)
	})
	if t == nil {
		return fmt.Errorf(noInstancePrefix+"%s/%s on this node serves port %q", req.Target.System, req.Target.Service, req.Target.Port)
	}
	u, _ := t.upstream(req.Target, t.Node)
	if u.LastResort && !req.Insist && len(t.byTarget[req.Target].Upstreams) > 1 {
		return errLastResort
	}
	release, err := f.takeSlot(req.Target)
	if err != nil {
		return err
	}
	if req.OwnClient {
		req.clientTag = routing.NodeTag(from)
	}
	instance, err := f.dialOwn(ctx, u, req)
	if err != nil {
		release()
		return err
	}
	f.counts.received.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	unwatch := f.watch(func(t *table) bool { return !t.member(from) || t.cutOff(req.Target, t.Node) }, cancel)
	join(ctx, instance, func() { unwatch(); cancel(); release() })
	return nil
}
