// Package ingress is the reverse proxy that serves a node's sites over HTTP/1.1, 2 and 3, and passes their requests to services. See DESIGN.md.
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

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Config holds the settings and dependencies of a Server.
type Config struct {
	Dialer   routing.Dialer
	Mirrors  routing.Mirrors
	Senders  routing.Senders
	LogDir   string // directory for the access log, and for the unlinked temporary files that buffer bodies
	Packages string // directory that contains each package (static files) in a subdirectory named by its tree id
	Log      *slog.Logger
	// RelayApproval tells the agent what the service behind routing.Site.ApproveHosts has answered. It must not block.
	RelayApproval func(routing.Approval) error
}

// Server is the ingress of one proxy process. Its Set methods affect only later requests and handshakes, and close no connection.
type Server struct {
	log         *slog.Logger
	limits      limits
	http        *http.Server
	balancer    *balancer
	mirrors     routing.Mirrors
	senders     routing.Senders
	accessLog   *accesslog.Writer
	counters    *requestCounters
	connections *fairQuota
	requests    *fairQuota
	waiting     *fairQuota
	spooling    *spoolBudget
	compressing *fairQuota
	firstVisits *fairQuota // visitors that wait for the verdict on a host, or for its certificate
	approver    *hostApprover
	packages    string

	parsing sync.Mutex // guards parsed
	parsed  map[pemKeyPair]*tls.Certificate

	sites        atomic.Pointer[siteIndex]
	certificates atomic.Pointer[map[string]*tls.Certificate] // by host name
	approved     atomic.Pointer[approvedHosts]
	challenges   atomic.Pointer[[]routing.Challenge]
	unbound      atomic.Pointer[[]state.Obstacle]
	lacking      atomic.Pointer[[]state.Obstacle]
	tlsPort      atomic.Uint32
	altSvc       atomic.Pointer[string] // value of the Alt-Svc header; nil while HTTP/3 is not served

	accepting     context.Context // cancelled when Shutdown begins
	stopAccepting context.CancelFunc
	running       context.Context // cancelled when Shutdown stops waiting for requests
	stopRunning   context.CancelFunc
	serving       sync.RWMutex // read-locked while each listener is served, so that Shutdown can wait for all of them
}

// New returns a Server without sites. It is idle until one of its Serve methods is called.
func New(cfg Config) *Server { return newServer(cfg, limitsForMemory(capacity.Memory())) }

func newServer(cfg Config, l limits) *Server {
	s := &Server{
		log: cfg.Log, limits: l, balancer: newBalancer(cfg.Dialer, l, cfg.Log), accessLog: accesslog.NewWriter(cfg.LogDir, cfg.Log),
		counters: newCounters(), connections: newFairQuota(l.connections), requests: newFairQuota(l.requests),
		waiting: newFairQuota(l.waiting), compressing: newFairQuota(l.compressing), packages: cfg.Packages, mirrors: cfg.Mirrors, senders: cfg.Senders,
		spooling: &spoolBudget{dir: cfg.LogDir, memory: newFairQuota(l.buffered / blockSize), disk: newFairQuota(l.spooled / blockSize)},
	}
	s.running, s.stopRunning = context.WithCancel(context.Background())
	s.accepting, s.stopAccepting = context.WithCancel(s.running)
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.handle), ConnContext: contextWithOrigin, ErrorLog: discardLog,
		BaseContext:       func(net.Listener) context.Context { return s.running },
		ReadHeaderTimeout: l.header, IdleTimeout: l.keepAlive, MaxHeaderBytes: maxHeaderBytes,
		DisableGeneralOptionsHandler: true, // the built-in "OPTIONS *" handler would read a body without a timeout
		Protocols:                    new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10, WriteByteTimeout: l.keepAlive,
			MaxReceiveBufferPerConnection: l.window, MaxReceiveBufferPerStream: l.window,
		},
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetHTTP2(true)
	s.http.Protocols.SetUnencryptedHTTP2(true)
	s.firstVisits, s.approver = newFairQuota(l.held), newHostApprover(s, cfg.RelayApproval)
	s.SetSites(nil)
	s.SetApprovedHosts(routing.ApprovedHosts{})
	s.SetChallenges(nil)
	s.SetUnbound(nil)
	s.SetLacking(nil)
	s.certificates.Store(new(map[string]*tls.Certificate))
	return s
}

// discardLog drops net/http's messages about bad clients, with which anybody could fill the log.
var discardLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)

// SetSites replaces the sites (host names and their path rules) that the server publishes.
func (s *Server) SetSites(all []routing.Site) {
	s.sites.Store(indexSites(all))
	s.counters.resetMetricSeries(all)
}

// ServePlain serves HTTP until ln is closed. Established connections stay open.
func (s *Server) ServePlain(ln net.Listener) error {
	return s.serve(&limitedListener{Listener: ln, server: s, refusal: httpOverloadResponse})
}

// ServeTLS serves HTTPS until ln is closed. Established connections stay open.
func (s *Server) ServeTLS(ln net.Listener) error {
	s.tlsPort.Store(uint32(normalizedAddrPort(ln.Addr()).Port()))
	return s.serve(tls.NewListener(&limitedListener{Listener: ln, server: s, refusal: tlsOverloadAlert}, s.tlsConfig("h2", "http/1.1", "http/1.0")))
}

func (s *Server) serve(ln net.Listener) error {
	s.serving.RLock()
	defer s.serving.RUnlock()
	defer context.AfterFunc(s.accepting, func() { ln.Close() })()
	return ignoreClosedError(s.http.Serve(ln))
}

func ignoreClosedError(err error) error {
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Shutdown closes the listeners, and waits until all connections have ended. When ctx ends, it closes the remaining ones.
func (s *Server) Shutdown(ctx context.Context) {
	const poll = 20 * time.Millisecond
	defer context.AfterFunc(ctx, s.stopRunning)()
	s.stopAccepting()
	s.serving.Lock() // waits for the accept loops, so every accepted connection has been counted
	defer s.serving.Unlock()

	// Closing an idle connection could lose a request that is on its way. So first wait, while responses tell active clients to close the connection.
	wait.Retry(ctx, s.limits.drain, poll, func() bool { return s.connections.used() == 0 })
	_ = s.http.Shutdown(ctx)
	for s.requests.used() > 0 && ctx.Err() == nil { // http.Server.Shutdown does not wait for WebSockets
		wait.For(ctx, poll)
	}

	s.stopRunning()
	s.http.Close()
	wait.Retry(context.Background(), time.Second, poll, func() bool { return s.requests.used() == 0 }) // let the aborted requests write their access log entries
	s.accessLog.Flush()
}

// Stats returns the request counters since New, and the current numbers of connections and requests.
func (s *Server) Stats() accesslog.Stats {
	stats := s.counters.snapshot()
	stats.Connections, stats.Active, stats.Held = s.connections.used(), s.requests.used(), s.balancer.held.used()
	stats.Dropped = s.accessLog.Dropped()
	return stats
}
