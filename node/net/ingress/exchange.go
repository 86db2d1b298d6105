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

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	requestIDHeader = "X-Request-Id"
	// bodyDrainTimeout is how long the rest of an unwanted request body is read. Closing at once would reset the connection and lose the response.
	bodyDrainTimeout = time.Second
)

// httpExchange holds the state of one HTTP request and its response. It is also the http.ResponseWriter through which everything reaches the client.
type httpExchange struct {
	server               *Server
	request              *http.Request
	writer               http.ResponseWriter
	ctx                  context.Context
	cancel               context.CancelCauseFunc // called with a *requestError as the cause; only the first call counts
	admitted             bool                    // the request is counted in the quota Server.requests
	isWaiting            bool                    // the request is counted in the quota Server.waiting
	holder               quotaAccount
	port                 string // the port in the Host header, if any
	site                 *site
	client               clientInfo
	match                pathMatch
	redirectedInternally bool // the requested host's redirect is served in place, so site and match belong to the redirect's target
	entry                accesslog.Entry
	latency              time.Duration

	body     requestBody
	upload   uploadBody
	identity http.Header                     // headers from the forward-auth server, to be passed to the service
	cookies  []string                        // Set-Cookie values to add to the response, whichever code writes it
	upstream atomic.Pointer[upstreamAttempt] // the current attempt; atomic, because a body buffer's goroutine may release it
	watchdog idleWatchdog
	wait     upstreamWaitTimer
	write    routing.Write // zero unless a service has received a request that may write to a mirrored disk
	length   int64         // the Content-Length of the service's response, if it has one
	broken   bool          // the response has begun, but cannot be completed
	received atomic.Int64
	sent     atomic.Int64
}

func (s *Server) newExchange(w http.ResponseWriter, r *http.Request) *httpExchange {
	from, authority := r.Context().Value(connOriginKey{}).(*connOrigin), url.URL{Host: r.Host}
	x := &httpExchange{server: s, request: r, writer: w, port: authority.Port(), client: clientInfo{address: from.peer, https: from.tls}}
	x.ctx, x.cancel = context.WithCancelCause(r.Context())
	x.body.exchange, x.body.source, x.body.limit = x, r.Body, math.MaxInt64
	x.entry = accesslog.Entry{
		Time: time.Now(), ID: rand.Text(), Protocol: r.Proto, TLS: from.tls, Method: r.Method, UserAgent: r.UserAgent(),
		Host: canonicalHost(authority.Hostname()), Path: cmp.Or(r.URL.RawPath, r.URL.EscapedPath(), "/"),
	}
	sites := s.sites.Load()
	isProbe := x.entry.Path == routing.HealthPath || strings.HasPrefix(x.entry.Path, routing.ChallengePath) // these are no visits, and must not wait
	if x.site, _ = sites.find(x.entry.Host); x.site == nil && !isProbe {
		x.site = s.approvedSite(x.ctx, sites, x.entry.Host, *from, r.Header, false)
	}
	if x.site != nil {
		x.entry.System, x.entry.Site = x.site.System, x.site.Hosts[0]
	}
	switch {
	case x.entry.Path == routing.HealthPath: // the health check is public, and must not wait for the lookup of the client's identity
	case x.site != nil:
		x.client = x.site.identifyClient(*from, r.Header)
	default:
		x.client.address = from.sender().SeenBy("", from.peer)
	}
	if x.client.headersTrusted {
		x.entry.ID = cmp.Or(r.Header.Get(requestIDHeader), x.entry.ID)
	}
	x.upload.exchange = x
	x.holder = quotaAccount{site: x.entry.Site, client: x.client.address, shares: len(sites.all) > 1}
	x.admitted = s.requests.tryAcquire(x.holder)
	x.watchdog.start(x)
	if x.hasUnreadBody() {
		_ = x.responseController().EnableFullDuplex() // cannot fail for HTTP/1
	}
	return x
}

func (x *httpExchange) responseController() *http.ResponseController {
	return http.NewResponseController(x.writer)
}

// hasUnreadBody reports whether unread body bytes of this HTTP/1 request block the next request on the connection.
func (x *httpExchange) hasUnreadBody() bool {
	return x.request.ProtoMajor == 1 && x.request.ContentLength != 0 && !x.body.ended.Load()
}

// finish sends the error response, if any, releases all resources and logs the request. panicked is the handler's recovered panic, or nil.
func (x *httpExchange) finish(panicked any) {
	if panicked != nil {
		x.broken = true
		if err, _ := panicked.(error); !errors.Is(err, http.ErrAbortHandler) {
			x.server.log.Error("serving a request failed with a panic", "panic", panicked, "stack", string(debug.Stack()))
			x.cancel(errUpstreamFailed)
		}
	}
	x.releaseUpstream()
	x.upload.spool.close()
	x.releaseWaitingQuota()
	upgraded := x.entry.Status == http.StatusSwitchingProtocols
	if cause, own := errors.AsType[*requestError](context.Cause(x.ctx)); x.entry.Status == 0 || x.broken || upgraded && own {
		x.fail(cmp.Or(cause, errClientLeft))
	}
	x.watchdog.stop()
	x.cancel(nil)
	if !upgraded {
		x.setFinalDeadlines()
	}
	x.logAndCount()
	if x.admitted {
		x.server.requests.release(x.holder)
	}
	if x.broken {
		panic(http.ErrAbortHandler) // abort the connection, so that a truncated response does not look complete
	}
}

func (x *httpExchange) fail(cause *requestError) {
	x.entry.Failure = cause.failure
	if cause.failure == accesslog.Overloaded && x.entry.Service == "" {
		x.entry.Service = x.intendedService()
	}
	switch {
	case x.entry.Status != 0:
	case cause.failure == accesslog.ClientLeft:
		x.entry.Status, x.latency, x.broken = cause.status, time.Since(x.entry.Time), true
	default:
		x.sendError(cause)
	}
}

// intendedService returns the service that a request would have gone to, had it not been refused first.
func (x *httpExchange) intendedService() string {
	if x.site == nil || !strings.HasPrefix(x.entry.Path, "/") {
		return ""
	}
	m, _ := x.site.matchPathRules(x.entry.Path)
	if m.rule == nil || len(m.rule.Backends) == 0 {
		return ""
	}
	return m.rule.nextBackend(x.server.balancer.dialer).Service
}

// tryAcquireWaitingQuota counts the request in the quota of requests that wait for an upstream, and reports whether that quota had room.
func (x *httpExchange) tryAcquireWaitingQuota() bool {
	x.isWaiting = x.isWaiting || x.server.waiting.tryAcquire(x.holder)
	return x.isWaiting
}

func (x *httpExchange) releaseWaitingQuota() {
	if x.isWaiting {
		x.isWaiting = false
		x.server.waiting.release(x.holder)
	}
}

// setFinalDeadlines limits the reads and writes that net/http does after the handler returns. Setting a deadline fails only on a closed connection.
func (x *httpExchange) setFinalDeadlines() {
	control, now := x.responseController(), time.Now()
	if x.request.ProtoMajor != 2 || x.sent.Load() > 0 && x.length >= 0 && !x.broken { // HTTP/2 needs a write deadline only for unflushed data, because nothing else can block on the client
		_ = control.SetWriteDeadline(now.Add(x.server.limits.client))
	}
	if x.hasUnreadBody() {
		if !x.broken {
			_ = control.Flush()
		}
		_ = control.SetReadDeadline(now.Add(bodyDrainTimeout))
		x.request.Body.Close()
	}
}

func (x *httpExchange) logAndCount() {
	e := x.entry
	if e.Path == routing.HealthPath && e.Failure == "" {
		return
	}
	e.Time, e.Duration = e.Time.UTC(), time.Since(e.Time)
	e.Client, e.RequestBytes, e.ResponseBytes = x.client.address, x.received.Load(), x.sent.Load()
	x.server.counters.countRequest(&e, x.latency)
	x.server.counters.recent.Count(&e, time.Now())
	x.server.accessLog.Add(e)
}

func (x *httpExchange) Header() http.Header { return x.writer.Header() }

func (x *httpExchange) WriteHeader(status int) {
	if status >= http.StatusOK {
		h := x.Header()
		x.beginResponse(status, h)
		shedsConnections := x.server.accepting.Err() != nil || x.server.connections.isNearlyFull() // when the connection quota is nearly full, idle keep-alive connections must not lock out new clients
		if x.request.ProtoMajor < 3 && shedsConnections || x.hasUnreadBody() {
			h.Set("Connection", "close") // in HTTP/2, this sends GOAWAY
		}
		if h["Content-Type"] == nil {
			h["Content-Type"] = nil // an explicit nil stops net/http from guessing a type
		}
	}
	x.watchdog.beginActivity(activityWriting)
	defer x.watchdog.endActivity(activityWriting)
	x.writer.WriteHeader(status)
}

func (x *httpExchange) beginResponse(status int, h http.Header) {
	x.entry.Status, x.latency = status, time.Since(x.entry.Time)
	x.watchdog.beginActivity(activityResponding)
	x.releaseWaitingQuota()
	h[requestIDHeader] = []string{x.entry.ID}
	if altSvc := x.server.altSvc.Load(); altSvc != nil && x.entry.TLS && !x.client.viaTrustedProxy {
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

// Write flushes each part of a response of known length. ReverseProxy flushes responses of unknown length, and net/http flushes the last part.
func (x *httpExchange) Write(b []byte) (int, error) {
	x.watchdog.beginActivity(activityWriting)
	defer x.watchdog.endActivity(activityWriting)
	n, err := x.writer.Write(b)
	if x.sent.Add(int64(n)) < x.length && err == nil {
		err = x.responseController().Flush()
	}
	if err != nil {
		x.broken = true
		x.cancel(errClientLeft)
	}
	return n, err
}

func (x *httpExchange) FlushError() error {
	x.watchdog.beginActivity(activityWriting)
	defer x.watchdog.endActivity(activityWriting)
	return x.responseController().Flush()
}
