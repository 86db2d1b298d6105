package ingress

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	requestIDHeader = "X-Request-Id"
	// linger is how long the rest of an unwanted body is read. To close at once would reset the connection, and lose the response.
	linger = time.Second
)

// exchange is one request with its response. It is the http.ResponseWriter through which everything goes to the client.
type exchange struct {
	server    *Server
	request   *http.Request
	writer    http.ResponseWriter
	ctx       context.Context
	cancel    context.CancelCauseFunc // with a *refusal; the first one counts
	admitted  bool                    // by the quota of requests
	isWaiting bool                    // it counts in that of waiting ones
	holder    holder
	port      string // in the Host header
	site      *site
	client    client
	match     match
	standsIn  bool // site and match are those to which a redirect leads
	entry     accesslog.Entry
	latency   time.Duration

	body     requestBody
	upload   upload
	identity http.Header             // from forward authentication, for the service
	cookies  []string                // for the response, whoever writes it
	upstream atomic.Pointer[attempt] // a spool may release it
	watchdog watchdog
	turn     turn
	write    routing.Write // zero unless a service has got a request that may write
	length   int64         // of the service's response, if it declares one
	broken   bool          // the response has begun, and cannot be completed
	received atomic.Int64
	sent     atomic.Int64
}

func (s *Server) begin(w http.ResponseWriter, r *http.Request) *exchange {
	from, authority := r.Context().Value(originKey{}).(*origin), url.URL{Host: r.Host}
	x := &exchange{server: s, request: r, writer: w, port: authority.Port(), client: client{address: from.peer, https: from.tls}}
	x.ctx, x.cancel = context.WithCancelCause(r.Context())
	x.body.exchange, x.body.source, x.body.limit = x, r.Body, math.MaxInt64
	x.entry = accesslog.Entry{
		Time: time.Now(), ID: rand.Text(), Protocol: r.Proto, TLS: from.tls, Method: r.Method, UserAgent: r.UserAgent(),
		Host: canonicalHost(authority.Hostname()), Path: cmp.Or(r.URL.RawPath, r.URL.EscapedPath(), "/"),
	}
	if x.site, _ = s.sites.Load().find(x.entry.Host); x.site != nil {
		x.entry.System, x.entry.Site = x.site.System, x.site.Hosts[0]
	}
	switch {
	case x.entry.Path == HealthPath: // it is open to everybody, and must not wait for the client's node
	case x.site != nil:
		x.client = x.site.clientOf(*from, r.Header)
	default:
		x.client.address = from.sender().SeenBy("", from.peer)
	}
	if x.client.vouched {
		x.entry.ID = cmp.Or(r.Header.Get(requestIDHeader), x.entry.ID)
	}
	x.upload.exchange = x
	x.holder = holder{site: x.entry.Site, client: x.client.address, shares: len(s.sites.Load().all) > 1}
	x.admitted = s.requests.take(x.holder)
	x.watchdog.start(x)
	if x.bodyUnread() {
		_ = x.control().EnableFullDuplex() // HTTP/1 supports it
	}
	return x
}

func (x *exchange) control() *http.ResponseController { return http.NewResponseController(x.writer) }

// bodyUnread reports whether a part of this request stands before the connection's next one.
func (x *exchange) bodyUnread() bool {
	return x.request.ProtoMajor == 1 && x.request.ContentLength != 0 && !x.body.ended.Load()
}

// end sends the refusal if there is one, releases everything and logs the request. panicked is what the handler panicked with.
func (x *exchange) end(panicked any) {
	if panicked != nil {
		x.broken = true
		if err, _ := panicked.(error); !errors.Is(err, http.ErrAbortHandler) {
			x.server.log.Error("serving a request failed with a panic", "panic", panicked, "stack", string(debug.Stack()))
			x.cancel(errUpstreamFailed)
		}
	}
	x.releaseUpstream()
	x.upload.spool.close()
	x.stopWaiting()
	upgraded := x.entry.Status == http.StatusSwitchingProtocols
	if cause, own := errors.AsType[*refusal](context.Cause(x.ctx)); x.entry.Status == 0 || x.broken || upgraded && own {
		x.fail(cmp.Or(cause, errClientLeft))
	}
	x.watchdog.stop()
	x.cancel(nil)
	if !upgraded {
		x.boundRemainder()
	}
	x.record()
	if x.admitted {
		x.server.requests.release(x.holder)
	}
	if x.broken {
		panic(http.ErrAbortHandler) // a response that broke off must not look complete
	}
}

func (x *exchange) fail(cause *refusal) {
	x.entry.Failure = cause.failure
	if cause.failure == accesslog.Overloaded && x.entry.Service == "" {
		x.entry.Service = x.intendedService()
	}
	switch {
	case x.entry.Status != 0:
	case cause.failure == accesslog.ClientLeft:
		x.entry.Status, x.latency, x.broken = cause.status, time.Since(x.entry.Time), true
	default:
		x.refuse(cause)
	}
}

// intendedService returns the service of a request that was refused before it got one.
func (x *exchange) intendedService() string {
	if x.site == nil || !strings.HasPrefix(x.entry.Path, "/") {
		return ""
	}
	m, _ := x.site.match(x.entry.Path)
	if m.rule == nil || len(m.rule.Backends) == 0 {
		return ""
	}
	return m.rule.nextBackend(x.server.balancer.dialer).Service
}

// mayWait reports whether there is room for the request to wait for a server.
func (x *exchange) mayWait() bool {
	x.isWaiting = x.isWaiting || x.server.waiting.take(x.holder)
	return x.isWaiting
}

func (x *exchange) stopWaiting() {
	if x.isWaiting {
		x.isWaiting = false
		x.server.waiting.release(x.holder)
	}
}

// boundRemainder sets deadlines for what the server reads and writes after the handler. They fail only on a closed connection.
func (x *exchange) boundRemainder() {
	control, now := x.control(), time.Now()
	if x.request.ProtoMajor != 2 || x.sent.Load() > 0 && x.length >= 0 && !x.broken { // in HTTP/2 only unflushed data can wait
		_ = control.SetWriteDeadline(now.Add(x.server.limits.client))
	}
	if x.bodyUnread() {
		if !x.broken {
			_ = control.Flush()
		}
		_ = control.SetReadDeadline(now.Add(linger))
		x.request.Body.Close()
	}
}

func (x *exchange) record() {
	e := x.entry
	if e.Path == HealthPath && e.Failure == "" {
		return
	}
	e.Time, e.Duration = e.Time.UTC(), time.Since(e.Time)
	e.Client, e.RequestBytes, e.ResponseBytes = x.client.address, x.received.Load(), x.sent.Load()
	x.server.counters.count(&e, x.latency)
	x.server.counters.recent.Count(&e, time.Now())
	x.server.accessLog.Add(e)
}

func (x *exchange) Header() http.Header { return x.writer.Header() }

func (x *exchange) WriteHeader(status int) {
	if status >= http.StatusOK {
		h := x.Header()
		x.beginResponse(status, h)
		shedsConnections := x.server.accepting.Err() != nil || x.server.connections.isScarce() // idle ones must not keep visitors out
		if x.request.ProtoMajor < 3 && shedsConnections || x.bodyUnread() {
			h.Set("Connection", "close") // GOAWAY in HTTP/2
		}
		if h["Content-Type"] == nil {
			h["Content-Type"] = nil // or net/http would guess one
		}
	}
	x.watchdog.enter(writing)
	defer x.watchdog.leave(writing)
	x.writer.WriteHeader(status)
}

func (x *exchange) beginResponse(status int, h http.Header) {
	x.entry.Status, x.latency = status, time.Since(x.entry.Time)
	x.watchdog.enter(responding)
	x.stopWaiting()
	h[requestIDHeader] = []string{x.entry.ID}
	if altSvc := x.server.altSvc.Load(); altSvc != nil && x.entry.TLS && !x.client.balanced {
		if h["Alt-Svc"] = []string{*altSvc}; x.port == "" {
			h["Alt-Svc"][0] = defaultAltSvc
		}
	}
	for _, cookie := range x.cookies {
		h.Add("Set-Cookie", cookie)
	}
	if x.match.rule == nil {
		return
	}
	for name, value := range x.match.rule.Headers {
		if h[name] = nil; value != "" {
			h[name] = []string{value}
		}
	}
}

// Write holds nothing back. ReverseProxy flushes a response of unknown length, and the server flushes the end of any.
func (x *exchange) Write(b []byte) (int, error) {
	x.watchdog.enter(writing)
	defer x.watchdog.leave(writing)
	n, err := x.writer.Write(b)
	if x.sent.Add(int64(n)) < x.length && err == nil {
		err = x.control().Flush()
	}
	if err != nil {
		x.broken = true
		x.cancel(errClientLeft)
	}
	return n, err
}

func (x *exchange) FlushError() error {
	x.watchdog.enter(writing)
	defer x.watchdog.leave(writing)
	return x.control().Flush()
}
