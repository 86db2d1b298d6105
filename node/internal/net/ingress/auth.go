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

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxAdmission is how much of an admission's body is read, so that its connection can be used again.
const maxAdmission = 64 << 10

var (
	// usualIdentity are the headers of the common servers. A service may believe them even if the model lists none.
	usualIdentity = []string{"Remote-User", "Remote-Groups", "Remote-Email", "Remote-Name", "X-Forwarded-User", "X-Forwarded-Email", "X-Forwarded-Groups",
		"X-Auth-Request-User", "X-Auth-Request-Email", "X-Auth-Request-Groups", "X-Webauth-User"}
	// notForAuth are about the body or the resource, or would let a visitor describe another request than the real one.
	notForAuth = []string{"Connection", "Upgrade", "Expect", "Content-Type", "Content-Encoding", "Range", "If-Range", "If-Match", "If-None-Match",
		"If-Modified-Since", "If-Unmodified-Since", "X-Original-Uri", "X-Original-Method", "X-Replaced-Path",
		"X-Forwarded-Prefix", "X-Forwarded-Uri", "X-Forwarded-Method"}

	errAdmitted = errors.New("the authentication service accepted the request, so its response is not sent to the client")
)

// dropIdentity removes what only a forward authentication may say. Credentials are the visitor's to send, and are replaced later.
func (x *exchange) dropIdentity(h http.Header) {
	if len(x.site.AuthHeaders) == 0 && !slices.ContainsFunc(x.site.rules, func(r *rule) bool { return r.Auth != nil }) {
		return
	}
	for _, name := range slices.Concat(x.site.AuthHeaders, usualIdentity) {
		if name != "Authorization" && name != "Cookie" {
			dropHeader(h, name)
		}
	}
}

// authenticate asks the server of each guard, that of the longest prefix last. If one refuses, the visitor has got its answer.
func (x *exchange) authenticate() (admitted bool, _ *refusal) {
	var last *state.ForwardAuth
	for _, guard := range slices.Backward(x.match.guards) {
		if guard.Auth == nil || reflect.DeepEqual(guard.Auth, last) {
			continue
		}
		last = guard.Auth
		switch q := (question{exchange: x, auth: guard.Auth, login: guard.Login}); {
		case !x.mayWait():
			return false, errOverloaded
		case q.ask():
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

// question asks a server whether it admits a request.
type question struct {
	exchange *exchange
	auth     *state.ForwardAuth
	login    *routing.Login
}

func (q question) ask() (admitted bool) {
	x := q.exchange
	ctx, cancel := context.WithTimeout(x.ctx, x.server.limits.auth)
	defer cancel()
	defer x.releaseUpstream()
	r := x.request.WithContext(ctx)
	r.Method, r.Body, r.ContentLength, r.TransferEncoding, r.Trailer = http.MethodGet, nil, 0, nil, nil
	proxy := httputil.ReverseProxy{
		Rewrite: q.rewrite, Transport: q, BufferPool: &copyBuffers, ErrorLog: silent,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { admitted = errors.Is(err, errAdmitted) },
	}
	proxy.ServeHTTP(x, r)
	return admitted
}

func (q question) rewrite(r *httputil.ProxyRequest) {
	x, out := q.exchange, r.Out
	x.describeClient(out.Header)
	for _, name := range notForAuth {
		dropHeader(out.Header, name)
	}
	uri := x.entry.Path
	if query := x.request.URL.RawQuery; query != "" {
		uri += "?" + query
	}
	out.Header.Set("X-Forwarded-Method", x.request.Method)
	out.Header.Set("X-Forwarded-Uri", uri)
	// The server has rules for hosts, and must not miss one because a visitor writes it in capitals or with a final dot.
	out.Host = strings.TrimSuffix(x.entry.Host+":"+x.port, ":")
	out.Header.Set("X-Forwarded-Host", out.Host)
	if q.auth.Upstream != "" {
		out.Host = strings.TrimSuffix(q.auth.Upstream, map[bool]string{false: ":80", true: ":443"}[q.auth.HTTPS])
	}
	path, query, _ := strings.Cut(q.auth.URI, "?")
	*out.URL = url.URL{Scheme: "http", Host: out.Host, Path: unescape(path), RawPath: path, RawQuery: query}
}

// RoundTrip returns a response only if that is a refusal for the visitor. Nothing but a status of 2xx gives errAdmitted.
func (q question) RoundTrip(r *http.Request) (*http.Response, error) {
	x := q.exchange
	target := routing.Target{System: x.site.System, Service: q.auth.Service, Port: q.auth.Port}
	s := search{destination: destination{target: target, outside: q.auth.Upstream, https: q.auth.HTTPS}, holder: x.holder}
	if l := q.login; l != nil {
		s.target = routing.Target{System: l.System, Service: l.Service, Port: cmp.Or(l.Port, routing.AnyPort)}
		s.number = l.Number
	}
	response, err := x.send(r, &s, x.server.balancer.connect)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices && response.StatusCode < http.StatusInternalServerError {
		return x.accept(response)
	}
	defer response.Body.Close()
	if response.StatusCode < http.StatusOK || response.StatusCode >= http.StatusMultipleChoices {
		return nil, errAuthFailed
	}
	_, _ = io.CopyN(io.Discard, response.Body, maxAdmission)
	if x.identity == nil {
		x.identity = http.Header{}
	}
	if own := x.match.rule; own == nil || own.Auth == nil || reflect.DeepEqual(own.Auth, q.auth) { // another path's server has other users
		for _, name := range q.auth.Headers {
			x.identity[name] = response.Header[name]
		}
	}
	x.cookies = append(x.cookies, response.Header["Set-Cookie"]...) // it may have renewed the session
	return nil, errAdmitted
}
