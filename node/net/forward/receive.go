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

	"github.com/isonomia-mesh/isonomia/activate/mirror/relay"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
)

const (
	maxPendingLinks            = 256 // limit for links without a request yet, applied per member, per member's IP address, and to all unknown addresses together
	unknownSourceHandshakeRate = 100 // handshakes per second from IP addresses of no known member
	requestTimeout             = 40 * time.Second
	closeGracePeriod           = time.Second            // how long accepted links may still send their request after the listener is closed
	unknownUpstreamWait        = 250 * time.Millisecond // how long to wait for an unknown upstream, because the requesting node may have a newer table
)

var errHandedToMirrorRelay = errors.New("the connection was handed over to a mirror's replication relay")

type linkServer struct {
	f         *Forwarder
	tls       *tls.Config
	strangers *rate.Limiter
	conns     sync.WaitGroup

	mu      sync.Mutex                 // guards the fields below
	waiting map[string][]*proxyTLSLink // links without a request yet, oldest first; keyed by node id, by a member's IP address, or by "" for unknown addresses
	seenAt  map[string]string          // by node id: the IP address from which the node last connected, which may be a NAT's
	proven  map[string]bool            // the set of the addresses in seenAt
}

// ServeLinks accepts TLS links from other nodes' proxies, and connects them to local instances, until the listener is closed or ctx ends.
func (f *Forwarder) ServeLinks(ctx context.Context, listener net.Listener) {
	s := &linkServer{f: f, strangers: rate.NewLimiter(unknownSourceHandshakeRate, maxPendingLinks),
		waiting: map[string][]*proxyTLSLink{}, seenAt: map[string]string{}, proven: map[string]bool{},
		tls: f.identity.tlsConfig(func(node string) bool { return f.table.Load().isMember(node) })}
	admitting, stop := context.WithCancel(ctx)
	defer stop()
	acceptLoop(ctx, listener, func(c net.Conn) {
		source := s.knownSourceHost(c)
		tcp, ok := c.(*net.TCPConn)
		if !ok || source == "" && !s.strangers.Allow() {
			f.counts.strangers.Add(1)
			splice.Reset(c)
			return
		}
		l := f.newLink(tcp, tls.Server, s.tls)
		s.conns.Go(func() {
			if node, line, err := s.handshakeAndReadRequest(admitting, l, source); err != nil {
				_ = l.Conn.Close()
			} else {
				f.serveLinkRequest(ctx, l, node, line, &s.conns)
			}
		})
	})
	defer time.AfterFunc(closeGracePeriod, stop).Stop()
	s.conns.Wait()
}

// knownSourceHost returns the IP address that a connection comes from, or "" if no cluster member is known at that address.
func (s *linkServer) knownSourceHost(c net.Conn) string {
	host := hostOf(c.RemoteAddr().String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proven[host] || s.f.table.Load().sources[host] {
		return host
	}
	return ""
}

// handshakeAndReadRequest authenticates a link, and returns its node and request. A mirror's replication connection goes to its relay instead.
func (s *linkServer) handshakeAndReadRequest(ctx context.Context, l *proxyTLSLink, source string) (node, line string, err error) {
	defer context.AfterFunc(ctx, l.Reset)()
	leave := s.trackPendingLink(source, l, 2*handshakeTimeout)
	if relay.Calls(l.records.TCPConn) {
		defer leave()
		return "", "", cmp.Or(relay.HandOver(s.f.cfg.Dir, l.records.TCPConn), errHandedToMirrorRelay)
	}
	err = l.tls.Handshake()
	if leave(); err != nil {
		s.f.counts.strangers.Add(1)
		s.f.cfg.Log.Debug("handshake refused", "from", l.RemoteAddr(), "err", err)
		return "", "", err
	}
	node, host := peerNodeID(l.tls.ConnectionState()), hostOf(l.RemoteAddr().String())
	s.mu.Lock()
	delete(s.proven, s.seenAt[node])
	s.seenAt[node], s.proven[host] = host, true
	s.mu.Unlock()
	defer s.trackPendingLink(node, l, requestTimeout)()
	line, err = ReadLine(l)
	return node, line, err
}

// trackPendingLink adds a link to a bounded queue of links without a request. A full queue resets its oldest, so silent links lock nobody out.
func (s *linkServer) trackPendingLink(queue string, l *proxyTLSLink, timeout time.Duration) (leave func()) {
	_ = l.SetDeadline(time.Now().Add(timeout))
	var oldest *proxyTLSLink
	s.mu.Lock()
	if s.waiting[queue] = append(s.waiting[queue], l); len(s.waiting[queue]) > maxPendingLinks {
		oldest, s.waiting[queue] = s.waiting[queue][0], s.waiting[queue][1:]
	}
	s.mu.Unlock()
	if oldest != nil {
		oldest.Reset()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.waiting[queue] = slices.DeleteFunc(s.waiting[queue], func(other *proxyTLSLink) bool { return other == l }); len(s.waiting[queue]) == 0 {
			delete(s.waiting, queue)
		}
	}
}

// serveLinkRequest serves the request of an authenticated link. open counts the connection until it ends.
func (f *Forwarder) serveLinkRequest(ctx context.Context, l *proxyTLSLink, from, line string, open *sync.WaitGroup) {
	req, err := ParseRequest(line)
	switch {
	case err != nil:
	case f.cfg.Mesh != nil && from == f.table.Load().Node:
		err = f.forwardOverQUICMesh(ctx, l, req)
	default:
		err = f.Receive(ctx, from, req, func(ctx context.Context, instance net.Conn, done func()) {
			Agree(l)
			open.Add(1)
			f.copyBothDirections(ctx, Plain{instance}, l, func() { done(); open.Done() })
		})
	}
	if err != nil {
		Refuse(l, err)
	}
}

// forwardOverQUICMesh runs in the agent, and forwards a request of the local proxy to another node over the QUIC mesh.
func (f *Forwarder) forwardOverQUICMesh(ctx context.Context, l *proxyTLSLink, req Request) error {
	release, err := f.acquireConnSlot(req.Target)
	if err != nil {
		return err
	}
	defer release()
	stream, err := f.cfg.Mesh(ctx, req)
	if !nodeAnswered(err) {
		f.cfg.Log.Debug("cannot forward a service's connection through the agents", "node", req.Node, "err", err)
		return errMeshUnreachable
	}
	if err == nil {
		Agree(l)
		stream.Join(ctx, l)
	}
	return err
}

// Receive serves another node's request: it connects to the local instance and calls join, or returns why the request is refused. The context of join
// ends if the other node is removed or this node is fenced. join must call done when the connection has ended.
func (f *Forwarder) Receive(ctx context.Context, from string, req Request, join func(ctx context.Context, instance net.Conn, done func())) error {
	if req.Question.From.IsValid() && f.table.Load().isMember(from) {
		return f.answerWhoOpenedConn(req.Question)
	}
	t := f.awaitRoutingTable(ctx, unknownUpstreamWait, func(t *indexedRoutingTable) bool {
		_, ok := t.upstreamOnNode(req.Target, t.Node)
		ok = ok && t.Peers[from].MayUse(t.byTarget[req.Target].Route)
		return (ok || req.isForMirrorSyncer()) && req.Node == t.Node && t.isMember(from)
	})
	if t == nil {
		return fmt.Errorf("no instance of %s/%s on this node serves port %q", req.Target.System, req.Target.Service, req.Target.Port)
	}
	u, _ := t.upstreamOnNode(req.Target, t.Node)
	if u.LastResort && !req.Insist && len(t.byTarget[req.Target].Upstreams) > 1 {
		return errLastResort
	}
	release, err := f.acquireConnSlot(req.Target)
	if err != nil {
		return err
	}
	if req.OwnClient {
		req.clientTag = routing.NodeTag(from)
	}
	instance, err := f.dialLocalUpstream(ctx, u, req)
	if err != nil {
		release()
		return err
	}
	f.counts.received.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	unwatch := f.resetWhenForbidden(func(t *indexedRoutingTable) bool { return !t.isMember(from) || t.mustResetConns(req.Target, t.Node) }, cancel)
	join(ctx, instance, func() { unwatch(); cancel(); release() })
	return nil
}
