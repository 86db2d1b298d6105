package ingress

import (
	"cmp"
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func (x *httpExchange) forward(w http.ResponseWriter) {
	proxy := httputil.ReverseProxy{
		Rewrite: x.rewriteUpstreamRequest, Transport: x, BufferPool: &copyBuffers, ErrorLog: discardLog,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			cause, _ := errors.AsType[*requestError](err)
			x.cancel(cmp.Or(cause, errUpstreamFailed))
		},
	}
	proxy.ServeHTTP(w, x.request.WithContext(x.ctx))
}

// rewriteUpstreamRequest builds the request for the service. It keeps the host, path and query exactly as the client wrote them, except for a stripped prefix.
func (x *httpExchange) rewriteUpstreamRequest(r *httputil.ProxyRequest) {
	out, path := r.Out, x.entry.Path
	x.setForwardedHeaders(out.Header)
	if x.match.stripsPrefix() {
		path = x.match.strippedPath()
		out.Header.Set("X-Forwarded-Prefix", x.match.rule.escaped)
	}
	*out.URL = url.URL{Scheme: "http", Host: r.In.Host, Opaque: path, RawQuery: r.In.URL.RawQuery, ForceQuery: r.In.URL.ForceQuery}
	if strings.HasPrefix(path, "//") { // in URL.Opaque, a leading "//" would be read as a host name
		out.URL.Opaque, out.URL.Path, out.URL.RawPath = "", unescapeLeniently(path), path
	}
	if upgrade := out.Header["Upgrade"]; upgrade != nil && (isHTTPUpgrade(upgrade[0]) || out.Body != nil) {
		delete(out.Header, "Upgrade")
		delete(out.Header, "Connection")
	}
	delete(out.Header, "Expect") // net/http sends "100 Continue" itself when the body is first read
	out.Trailer = nil            // drop trailers, because some services merge them into the headers
	x.upload.attachToRequest(out)
	x.setUpstreamRequestHeaders(out)
}

func (r *pathRule) setRequestHeaders(out *http.Request) {
	for name, value := range r.RequestHeaders {
		if dropHeader(out.Header, name); name == "Host" {
			out.Host = cmp.Or(value, out.Host)
		} else if value != "" {
			out.Header[name] = []string{value}
		}
	}
}

// setUpstreamRequestHeaders sets the rule's configured request headers, and then the identity headers from the forward-auth server.
func (x *httpExchange) setUpstreamRequestHeaders(out *http.Request) {
	x.match.rule.setRequestHeaders(out)
	for name, values := range x.identity {
		if dropHeader(out.Header, name); len(values) > 0 {
			out.Header[name] = values
		}
	}
}

func (x *httpExchange) setForwardedHeaders(h http.Header) {
	x.client.dropUntrustedHeaders(h)
	x.dropIdentityHeaders(h)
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

func isSafeMethod(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// destination returns where and how the rule sends a request, except for the choice among its backends.
func (r *pathRule) destination(request *http.Request) upstreamDestination {
	d := upstreamDestination{outside: r.Upstream, h2c: r.Protocol == state.UpstreamH2C && request.Header["Upgrade"] == nil}
	if r.UpstreamTLS != nil {
		d.https, d.tls = true, *r.UpstreamTLS
	}
	return d
}

// RoundTrip sends the request to the service or outside server of the matched rule.
func (x *httpExchange) RoundTrip(r *http.Request) (*http.Response, error) {
	rule := x.match.rule
	s := upstreamSelection{quotaAccount: x.holder, maxRequests: rule.MaxRequests, upload: &x.upload, upstreamDestination: rule.destination(r)}
	if s.outside == "" {
		x.chooseBackend(rule, &s)
		s.mayWrite = !isSafeMethod(r.Method)
	}
	x.wait.begin(x)
	defer x.wait.end()
	response, err := x.sendWithRetries(r, &s, x.connect)
	if x.entry.Upstream, x.entry.Retries = s.node, len(s.failedNodes); err != nil {
		return nil, err
	}
	x.setAffinityCookie(&s)
	if s.maxRequests > 0 && isOpenEndedStream(response) { // a stream frees its max_requests slot early, or a few open browser tabs would take all slots
		x.upstream.Load().freeRequestSlot()
	}
	if s.mayWrite {
		if err := x.delayUntilMirrorSynced(response); err != nil {
			response.Body.Close()
			return nil, err
		}
	}
	return x.wrapResponse(response)
}

func (x *httpExchange) wrapResponse(response *http.Response) (*http.Response, error) {
	switch {
	case response.StatusCode == http.StatusSwitchingProtocols:
	case response.StatusCode < http.StatusOK || response.StatusCode > 999:
		response.Body.Close()
		return nil, errUpstreamFailed
	default:
		x.length = response.ContentLength
		response.Body = x.newResponseBody(response)
	}
	return response, nil
}

type (
	copyBuffer [32 << 10]byte
	bufferPool struct{ pool sync.Pool }
)

var copyBuffers = bufferPool{sync.Pool{New: func() any { return new(copyBuffer) }}}

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*copyBuffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*copyBuffer)(b)) }
