package ingress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	initialPacketSize = 1200 // quic-go's default packet size does not fit through tunnels such as Tailscale
	// Once 1/quicAddressCheckDivisor of the connection limit is in use, new QUIC clients must prove their source address, which could be forged.
	quicAddressCheckDivisor = 32
	defaultAltSvc           = `h3=":443"`
)

// ServeQUIC serves HTTP/3 until socket is closed, or until Shutdown has drained its connections.
func (s *Server) ServeQUIC(socket net.PacketConn) error {
	s.serving.RLock()
	defer s.serving.RUnlock()
	// Stateless resets stay off: while an old and a new proxy read the same socket, each would reset the other's connections.
	transport := &quic.Transport{
		Conn: socket,
		ConnContext: func(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
			return s.admitQUICConn(ctx, client, normalizedAddrPort(socket.LocalAddr()))
		},
		VerifySourceAddress: func(net.Addr) bool { return s.connections.used() > s.limits.connections/quicAddressCheckDivisor },
	}
	defer transport.Close()
	window := uint64(s.limits.window)
	ln, err := transport.Listen(s.tlsConfig(http3.NextProtoH3), &quic.Config{
		InitialPacketSize: initialPacketSize, MaxIncomingStreams: maxStreams, HandshakeIdleTimeout: s.limits.header / 2,
		InitialStreamReceiveWindow: window / 2, InitialConnectionReceiveWindow: window,
		MaxStreamReceiveWindow: 2 * window, MaxConnectionReceiveWindow: 4 * window,
	})
	if err != nil {
		return fmt.Errorf("listen for HTTP/3: %w", err)
	}
	altSvc := fmt.Sprintf(`h3=":%d"`, normalizedAddrPort(socket.LocalAddr()).Port())
	s.altSvc.Store(&altSvc)
	defer s.altSvc.CompareAndSwap(&altSvc, nil)

	server := &http3.Server{Handler: http.HandlerFunc(s.handleQUIC), MaxHeaderBytes: maxHeaderBytes, ConnContext: s.startQUICSenderLookup}
	defer context.AfterFunc(s.accepting, func() { ln.Close() })()
	err = server.ServeListener(ln)

	ctx, cancel := context.WithTimeout(s.running, s.limits.drain)
	defer cancel()
	_ = server.Shutdown(ctx) // closes the remaining connections when ctx ends
	return ignoreClosedError(err)
}

func (s *Server) admitQUICConn(ctx context.Context, client *quic.ClientInfo, local netip.AddrPort) (context.Context, error) {
	peer := normalizedAddrPort(client.RemoteAddr).Addr()
	if !s.connections.tryAcquire(quotaAccount{client: peer}) {
		s.counters.countRefusal(accesslog.TooManyConnections)
		return nil, errors.New("too many connections")
	}
	context.AfterFunc(ctx, func() { s.connections.release(quotaAccount{client: peer}) })
	from := s.newConnOrigin(routing.Connection{From: normalizedAddrPort(client.RemoteAddr), To: local, Datagrams: true})
	from.tls = true
	return context.WithValue(ctx, connOriginKey{}, &from), nil
}

// startQUICSenderLookup looks up at once which service opened a QUIC connection, because the client may change sockets before its first request.
func (s *Server) startQUICSenderLookup(ctx context.Context, c *quic.Conn) context.Context {
	go ctx.Value(connOriginKey{}).(*connOrigin).sender()
	return s.withIdleTimer(ctx, c)
}

// http3IdleTimer closes an HTTP/3 connection that has no running request. The http3 package's own timer is stopped by a stream whose headers never end.
type http3IdleTimer struct {
	mu       sync.Mutex
	timer    *time.Timer
	requests int
}

type idleTimerKey struct{}

func (s *Server) withIdleTimer(ctx context.Context, c *quic.Conn) context.Context {
	timer := time.AfterFunc(s.limits.keepAlive, func() { _ = c.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "idle") })
	context.AfterFunc(ctx, func() { timer.Stop() })
	return context.WithValue(ctx, idleTimerKey{}, &http3IdleTimer{timer: timer})
}

func (t *http3IdleTimer) addRunningRequests(requests int, timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.requests += requests; t.requests == 0 {
		t.timer.Reset(timeout)
	} else {
		t.timer.Stop()
	}
}

func (s *Server) handleQUIC(w http.ResponseWriter, r *http.Request) {
	idle := r.Context().Value(idleTimerKey{}).(*http3IdleTimer)
	idle.addRunningRequests(1, s.limits.keepAlive)
	defer idle.addRunningRequests(-1, s.limits.keepAlive)
	s.handle(w, r)
}
