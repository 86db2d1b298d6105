package ingress

import (
	"cmp"
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// forward passes the request to a service, and its response back.
func (x *exchange) forward() {
	if timeout := x.match.rule.IdleTimeout; timeout > 0 {
		x.watchdog.setTimeout(timeout)
	}
	proxy := httputil.ReverseProxy{
		Rewrite: x.rewrite, Transport: x, BufferPool: &copyBuffers, ErrorLog: silent,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			cause, _ := errors.AsType[*refusal](err)
			x.cancel(cmp.Or(cause, errUpstreamFailed))
		},
	}
	proxy.ServeHTTP(x, x.request.WithContext(x.ctx))
}

// rewrite keeps the host, the path and the query as the client wrote them.
func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	out, path := r.Out, x.entry.Path
	x.describeClient(out.Header)
	if rule := x.match.rule; rule.StripPrefix && rule.escaped != "" {
		path = cmp.Or(x.match.rest, "/")
		out.Header.Set("X-Forwarded-Prefix", rule.escaped)
	}
	*out.URL = url.URL{Scheme: "http", Host: r.In.Host, Opaque: path, RawQuery: r.In.URL.RawQuery, ForceQuery: r.In.URL.ForceQuery}
	if strings.HasPrefix(path, "//") { // as Opaque it would be a host
		out.URL.Opaque, out.URL.Path, out.URL.RawPath = "", unescape(path), path
	}
	if upgrade := out.Header["Upgrade"]; upgrade != nil && (carriesHTTP(upgrade[0]) || out.Body != nil) {
		delete(out.Header, "Upgrade")
		delete(out.Header, "Connection")
	}
	delete(out.Header, "Expect")                                       // the server answers it when the body is first read
	out.Trailer = nil                                                  // some services merge them into the headers
	if out.ContentLength < 0 && isSafe(out.Method) && x.body.empty() { // a header of HTTP/3 does not say whether a body follows
		out.Body, out.ContentLength = nil, 0
	}
	if out.Body != nil {
		out.Body = &x.body
	}
}

func (x *exchange) describeClient(h http.Header) {
	x.client.dropForged(h)
	scheme, address := "http", []string{x.client.address.String()}
	if x.client.https {
		scheme = "https"
	}
	h["X-Forwarded-For"], h["X-Real-Ip"] = address, address
	h["X-Forwarded-Proto"], h["X-Forwarded-Host"], h[requestIDHeader] = []string{scheme}, []string{x.request.Host}, []string{x.entry.ID}
	if x.entry.User != "" {
		delete(h, "Authorization")
		h.Set("X-Forwarded-User", x.entry.User)
	}
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// RoundTrip sends the request to an instance. It tries another only if that cannot make anything happen twice.
func (x *exchange) RoundTrip(r *http.Request) (*http.Response, error) {
	b, rule := x.server.balancer, x.match.rule
	s := search{target: rule.nextBackend(b.dialer), client: x.client.address, h2c: rule.Protocol == state.UpstreamH2C && r.Header["Upgrade"] == nil}
	x.entry.Service = s.target.Service
	if recent := &x.server.counters.recent; rule.IdleTimeout <= x.server.limits.response { // a longer one says that slow answers are usual
		recent.Begin(&x.watchdog, x.entry.System, x.entry.Service)
		defer func() { recent.End(&x.watchdog, x.request.Context().Err() != nil, time.Now()) }()
	}
	for ; ; x.entry.Retries++ {
		c, err := x.connect(&s)
		if err != nil {
			return nil, err
		}
		x.upstream, x.entry.Upstream = c, c.pool.node
		before := c.socket.writes.Load()
		response, err := c.RoundTrip(r)
		if err == nil {
			return x.accept(response)
		}
		unsent := c.socket.writes.Load() == before && !x.body.touched.Load()
		x.releaseUpstream()
		if x.ctx.Err() != nil || x.entry.Retries+1 == maxAttempts || !unsent && (r.Body != nil || !isSafe(r.Method)) {
			return nil, err
		}
		s.broke = append(s.broke, c.pool.node)
	}
}

func (x *exchange) accept(response *http.Response) (*http.Response, error) {
	switch {
	case response.StatusCode == http.StatusSwitchingProtocols:
	case response.StatusCode < http.StatusOK || response.StatusCode > 999:
		response.Body.Close()
		return nil, errUpstreamFailed
	default:
		x.length, response.Body = response.ContentLength, responseBody{response.Body, x}
	}
	return response, nil
}

func (x *exchange) releaseUpstream() {
	if x.upstream != nil {
		x.server.balancer.release(x.upstream)
		x.upstream = nil
	}
}

type (
	copyBuffer [32 << 10]byte
	bufferPool struct{ pool sync.Pool }
)

var copyBuffers = bufferPool{sync.Pool{New: func() any { return new(copyBuffer) }}}

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*copyBuffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*copyBuffer)(b)) }
