// Package ingress serves the sites of a node over HTTP/1.1, 2 and 3, and passes their requests on to services. See DESIGN.md.
package ingress

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Config is what a Server needs.
type Config struct {
	Dialer   routing.Dialer
	Mirrors  routing.Mirrors
	Senders  routing.Senders
	LogDir   string // of the access log, and of the nameless files of spools
	Packages string // the directory that has each package under its tree id
	Log      *slog.Logger
}

// Server is the ingress of one proxy. Its setters apply to later requests and handshakes, and cut nothing.
type Server struct {
	log         *slog.Logger
	limits      limits
	http        *http.Server
	balancer    *balancer
	mirrors     routing.Mirrors
	senders     routing.Senders
	accessLog   *accesslog.Writer
	counters    *counters
	connections *quota
	requests    *quota
	waiting     *quota
	spooling    *spoolBudget
	compressing *quota
	packages    string

	sites        atomic.Pointer[sites]
	certificates atomic.Pointer[map[string]*tls.Certificate] // by host of a site
	challenges   atomic.Pointer[[]routing.Challenge]
	unbound      atomic.Pointer[[]state.Obstacle]
	lacking      atomic.Pointer[[]state.Obstacle]
	tlsPort      atomic.Uint32
	altSvc       atomic.Pointer[string] // nil without HTTP/3

	accepting     context.Context // ends when Shutdown begins
	stopAccepting context.CancelFunc
	running       context.Context // ends when Shutdown stops waiting
	stopRunning   context.CancelFunc
	serving       sync.RWMutex // read-locked for each socket that is served
}

// New returns a server without sites. It costs nothing until it gets a socket.
func New(cfg Config) *Server { return newServer(cfg, limitsFor(capacity.Memory())) }

func newServer(cfg Config, l limits) *Server {
	s := &Server{
		log: cfg.Log, limits: l, balancer: newBalancer(cfg.Dialer, l, cfg.Log), accessLog: accesslog.NewWriter(cfg.LogDir, cfg.Log),
		counters: newCounters(), connections: newQuota(l.connections), requests: newQuota(l.requests),
		waiting: newQuota(l.waiting), compressing: newQuota(l.compressing), packages: cfg.Packages, mirrors: cfg.Mirrors, senders: cfg.Senders,
		spooling: &spoolBudget{dir: cfg.LogDir, memory: newQuota(l.buffered / blockSize), disk: newQuota(l.spooled / blockSize)},
	}
	s.running, s.stopRunning = context.WithCancel(context.Background())
	s.accepting, s.stopAccepting = context.WithCancel(s.running)
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.handle), ConnContext: withOrigin, ErrorLog: silent,
		BaseContext:       func(net.Listener) context.Context { return s.running },
		ReadHeaderTimeout: l.header, IdleTimeout: l.keepAlive, MaxHeaderBytes: maxHeaderBytes,
		DisableGeneralOptionsHandler: true, // it would read a body without a timeout
		Protocols:                    new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10, WriteByteTimeout: l.keepAlive,
			MaxReceiveBufferPerConnection: l.window, MaxReceiveBufferPerStream: l.window,
		},
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetHTTP2(true)
	s.http.Protocols.SetUnencryptedHTTP2(true)
	s.SetSites(nil)
	s.SetChallenges(nil)
	s.SetUnbound(nil)
	s.SetLacking(nil)
	s.certificates.Store(new(map[string]*tls.Certificate))
	return s
}

// silent takes the complaints of net/http about clients, with which anybody could fill the log.
var silent = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)

// SetSites replaces the sites.
func (s *Server) SetSites(all []routing.Site) {
	s.sites.Store(indexSites(all))
	s.counters.keep(all)
}

// ServePlain serves HTTP until ln is closed. Open connections stay.
func (s *Server) ServePlain(ln net.Listener) error {
	return s.serve(&listener{Listener: ln, server: s, refusal: plainRefusal})
}

// ServeTLS serves HTTPS until ln is closed. Open connections stay.
func (s *Server) ServeTLS(ln net.Listener) error {
	s.tlsPort.Store(uint32(addrPort(ln.Addr()).Port()))
	return s.serve(tls.NewListener(&listener{Listener: ln, server: s, refusal: tlsRefusal}, s.tlsConfig("h2", "http/1.1", "http/1.0")))
}

func (s *Server) serve(ln net.Listener) error {
	s.serving.RLock()
	defer s.serving.RUnlock()
	defer context.AfterFunc(s.accepting, func() { ln.Close() })()
	return unlessClosed(s.http.Serve(ln))
}

func unlessClosed(err error) error {
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Shutdown closes the listeners, and waits until all connections have ended. The end of ctx cuts them.
func (s *Server) Shutdown(ctx context.Context) {
	const poll = 20 * time.Millisecond
	defer context.AfterFunc(ctx, s.stopRunning)()
	s.stopAccepting()
	s.serving.Lock() // every accepted connection is counted now
	defer s.serving.Unlock()

	// To close an idle connection would lose a request that is on its way. So busy clients first learn from a response that it is the last.
	wait.Retry(ctx, s.limits.drain, poll, func() bool { return s.connections.used() == 0 })
	_ = s.http.Shutdown(ctx)
	for s.requests.used() > 0 && ctx.Err() == nil { // net/http does not wait for WebSockets
		wait.For(ctx, poll)
	}

	s.stopRunning()
	s.http.Close()
	wait.Retry(context.Background(), time.Second, poll, func() bool { return s.requests.used() == 0 }) // for the entries of those that were cut
	s.accessLog.Flush()
}

// Stats returns the counts since New.
func (s *Server) Stats() accesslog.Stats {
	stats := s.counters.snapshot()
	stats.Connections, stats.Active, stats.Held = s.connections.used(), s.requests.used(), s.balancer.held.used()
	stats.Dropped = s.accessLog.Dropped()
	return stats
}
