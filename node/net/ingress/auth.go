package ingress

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxForwardAuthBodyBytes is how much of a successful forward-auth response is read and discarded, so that its connection can be reused.
const maxForwardAuthBodyBytes = 64 << 10

var (
	// commonIdentityHeaders are set by popular authentication servers. A service may trust them even if the configuration lists none.
	commonIdentityHeaders = []string{"Remote-User", "Remote-Groups", "Remote-Email", "Remote-Name", "X-Forwarded-User", "X-Forwarded-Email", "X-Forwarded-Groups",
		"X-Auth-Request-User", "X-Auth-Request-Email", "X-Auth-Request-Groups", "X-Webauth-User"}
	// headersNotSentToAuth describe the body or the resource, or would let a client misrepresent its request to the authentication server.
	headersNotSentToAuth = []string{"Connection", "Upgrade", "Expect", "Content-Type", "Content-Encoding", "Range", "If-Range", "If-Match", "If-None-Match",
		"If-Modified-Since", "If-Unmodified-Since", "X-Original-Uri", "X-Original-Method", "X-Replaced-Path",
		"X-Forwarded-Prefix", "X-Forwarded-Uri", "X-Forwarded-Method"}

	errAuthAllowed = errors.New("the authentication service accepted the request, so its response is not sent to the client")
)

// dropIdentityHeaders removes the headers that only the authentication server may set. Authorization and Cookie stay, because clients send them; they
// may be replaced later.
func (x *httpExchange) dropIdentityHeaders(h http.Header) {
	if len(x.site.AuthHeaders) == 0 && !slices.ContainsFunc(x.site.rules, func(r *pathRule) bool { return r.Auth != nil }) {
		return
	}
	for _, name := range slices.Concat(x.site.AuthHeaders, commonIdentityHeaders) {
		if name != "Authorization" && name != "Cookie" {
			dropHeader(h, name)
		}
	}
}

// authenticate asks the forward-auth server of each matching rule, the longest path prefix last. If a server denies the request, its response has
// been sent to the client.
func (x *httpExchange) authenticate() (admitted bool, _ *requestError) {
	var last *state.ForwardAuth
	for _, guard := range slices.Backward(x.match.guards) {
		if guard.Auth == nil || reflect.DeepEqual(guard.Auth, last) {
			continue
		}
		last = guard.Auth
		switch q := (forwardAuthRequest{exchange: x, auth: guard.Auth, login: guard.Login}); {
		case !x.tryAcquireWaitingQuota():
			return false, errOverloaded
		case q.isAllowed():
		case x.entry.Status == 0:
			x.server.counters.recent.NoVerdict(&x.entry, x.intendedService(), x.ctx.Err() != nil, time.Now())
			return false, errAuthFailed
		default:
			x.entry.Failure = accesslog.Unauthorized
			return false, nil
		}
	}
	return true, nil
}

type forwardAuthRequest struct {
	exchange *httpExchange
	auth     *state.ForwardAuth
	login    *routing.Login
}

func (q forwardAuthRequest) isAllowed() (admitted bool) {
	x := q.exchange
	ctx, cancel := context.WithTimeout(x.ctx, x.server.limits.auth)
	defer cancel()
	defer x.releaseUpstream()
	r := x.request.WithContext(ctx)
	r.Method, r.Body, r.ContentLength, r.TransferEncoding, r.Trailer = http.MethodGet, nil, 0, nil, nil
	proxy := httputil.ReverseProxy{
		Rewrite: q.rewrite, Transport: q, BufferPool: &copyBuffers, ErrorLog: discardLog,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { admitted = errors.Is(err, errAuthAllowed) },
	}
	proxy.ServeHTTP(x, r)
	return admitted
}

func (q forwardAuthRequest) rewrite(r *httputil.ProxyRequest) {
	x, out := q.exchange, r.Out
	x.setForwardedHeaders(out.Header)
	for _, name := range headersNotSentToAuth {
		dropHeader(out.Header, name)
	}
	uri := x.entry.Path
	if query := x.request.URL.RawQuery; query != "" {
		uri += "?" + query
	}
	out.Header.Set("X-Forwarded-Method", x.request.Method)
	out.Header.Set("X-Forwarded-Uri", uri)
	// Send the canonical host name, so that a client cannot evade the server's per-host rules with capitals or a final dot.
	out.Host = strings.TrimSuffix(x.entry.Host+":"+x.port, ":")
	out.Header.Set("X-Forwarded-Host", out.Host)
	if q.auth.Upstream != "" {
		out.Host = strings.TrimSuffix(q.auth.Upstream, map[bool]string{false: ":80", true: ":443"}[q.auth.HTTPS])
	}
	path, query, _ := strings.Cut(q.auth.URI, "?")
	*out.URL = url.URL{Scheme: "http", Host: out.Host, Path: unescapeLeniently(path), RawPath: path, RawQuery: query}
}

// RoundTrip returns a response only if it is a denial (3xx or 4xx) to pass on to the client. Only a 2xx status yields errAuthAllowed.
func (q forwardAuthRequest) RoundTrip(r *http.Request) (*http.Response, error) {
	x := q.exchange
	target := routing.Target{System: x.site.System, Service: q.auth.Service, Port: q.auth.Port}
	s := upstreamSelection{target: target, outside: q.auth.Upstream, https: q.auth.HTTPS, quotaAccount: x.holder}
	if l := q.login; l != nil {
		s.target = routing.Target{System: l.System, Service: l.Service, Port: cmp.Or(l.Port, routing.AnyPort)}
		s.number = l.Number
	}
	response, err := x.sendWithRetries(r, &s, x.server.balancer.connectToInstance)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices && response.StatusCode < http.StatusInternalServerError {
		return x.wrapResponse(response)
	}
	defer response.Body.Close()
	if response.StatusCode < http.StatusOK || response.StatusCode >= http.StatusMultipleChoices {
		return nil, errAuthFailed
	}
	_, _ = io.CopyN(io.Discard, response.Body, maxForwardAuthBodyBytes)
	if x.identity == nil {
		x.identity = http.Header{}
	}
	if own := x.match.rule; own == nil || own.Auth == nil || reflect.DeepEqual(own.Auth, q.auth) { // ignore the identity from another path's auth server, which has different users
		for _, name := range q.auth.Headers {
			x.identity[name] = response.Header[name]
		}
	}
	x.cookies = append(x.cookies, response.Header["Set-Cookie"]...) // the auth server may have renewed the session
	return nil, errAuthAllowed
}
