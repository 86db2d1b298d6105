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

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	initialPacketSize = 1200 // quic-go's default does not fit through tunnels such as Tailscale
	// unverifiedShare is the part of all connections that may come from addresses which could be forged.
	unverifiedShare = 32
	defaultAltSvc   = `h3=":443"`
)

// ServeQUIC serves HTTP/3 until socket is closed, or Shutdown has drained it.
func (s *Server) ServeQUIC(socket net.PacketConn) error {
	s.serving.RLock()
	defer s.serving.RUnlock()
	// No stateless resets: while two proxies read one socket, each would end the other's connections.
	transport := &quic.Transport{
		Conn: socket,
		ConnContext: func(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
			return s.admitQUIC(ctx, client, addrPort(socket.LocalAddr()))
		},
		VerifySourceAddress: func(net.Addr) bool { return s.connections.used() > s.limits.connections/unverifiedShare },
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
	altSvc := fmt.Sprintf(`h3=":%d"`, addrPort(socket.LocalAddr()).Port())
	s.altSvc.Store(&altSvc)
	defer s.altSvc.CompareAndSwap(&altSvc, nil)

	server := &http3.Server{Handler: http.HandlerFunc(s.handleQUIC), MaxHeaderBytes: maxHeaderBytes, ConnContext: s.afterHandshake}
	defer context.AfterFunc(s.accepting, func() { ln.Close() })()
	err = server.ServeListener(ln)

	ctx, cancel := context.WithTimeout(s.running, s.limits.drain)
	defer cancel()
	_ = server.Shutdown(ctx) // cuts what is left
	return unlessClosed(err)
}

func (s *Server) admitQUIC(ctx context.Context, client *quic.ClientInfo, local netip.AddrPort) (context.Context, error) {
	peer := addrPort(client.RemoteAddr).Addr()
	if !s.connections.take(holder{client: peer}) {
		s.counters.refused(accesslog.TooManyConnections)
		return nil, errors.New("too many connections")
	}
	context.AfterFunc(ctx, func() { s.connections.release(holder{client: peer}) })
	from := s.newOrigin(routing.Connection{From: addrPort(client.RemoteAddr), To: local, Datagrams: true})
	from.tls = true
	return context.WithValue(ctx, originKey{}, &from), nil
}

// afterHandshake asks for the sender before the first request, because by then the connection may have moved to another socket.
func (s *Server) afterHandshake(ctx context.Context, c *quic.Conn) context.Context {
	go ctx.Value(originKey{}).(*origin).sender()
	return s.withIdleTimer(ctx, c)
}

// idleTimer closes a connection that has no request. That of http3 stops for a stream whose header never ends.
type idleTimer struct {
	mu       sync.Mutex
	timer    *time.Timer
	requests int
}

type idleTimerKey struct{}

func (s *Server) withIdleTimer(ctx context.Context, c *quic.Conn) context.Context {
	timer := time.AfterFunc(s.limits.keepAlive, func() { _ = c.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "idle") })
	context.AfterFunc(ctx, func() { timer.Stop() })
	return context.WithValue(ctx, idleTimerKey{}, &idleTimer{timer: timer})
}

func (t *idleTimer) add(requests int, timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.requests += requests; t.requests == 0 {
		t.timer.Reset(timeout)
	} else {
		t.timer.Stop()
	}
}

func (s *Server) handleQUIC(w http.ResponseWriter, r *http.Request) {
	idle := r.Context().Value(idleTimerKey{}).(*idleTimer)
	idle.add(1, s.limits.keepAlive)
	defer idle.add(-1, s.limits.keepAlive)
	s.handle(w, r)
}
