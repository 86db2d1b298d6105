// Package web serves the dashboard and the public API to browsers. "isonomia ui" and an agent's HTTPS listener both use it, so they apply the same
// security checks.
package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Site is the HTTP handler that serves the dashboard and the API at one origin, after checking the host name, origin and token.
type Site struct {
	Files fs.FS        // the dashboard's files, served without authentication; nil if there is no dashboard
	API   http.Handler // handles /v1/... and /metrics; the Authorization header is removed first
	// Serves reports whether a host name or IP address belongs to this site. Ports are not compared, because tunnels change them.
	Serves   func(host string) bool
	HostHint string // advice for the user when a request's host name is refused
	// Admit checks a token, which may be "". The request is answered in the returned context, and cut off when that ends.
	Admit func(ctx context.Context, token, from string) (context.Context, error)
}

var securityHeaders = [][2]string{
	{"Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
		"worker-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
	{"Cross-Origin-Opener-Policy", "same-origin"},
	{"Cross-Origin-Resource-Policy", "same-origin"},
	{"Referrer-Policy", "same-origin"}, // with no-referrer, some browsers send "Origin: null" to the page's own origin
	{"X-Content-Type-Options", "nosniff"},
	{"X-Frame-Options", "DENY"},
	{"Cache-Control", "no-store"},
	// Not Strict-Transport-Security: it would also apply to the ports of services on this host.
}

func (s Site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for _, h := range securityHeaders {
		w.Header().Set(h[0], h[1])
	}
	host := strings.TrimSuffix(strings.ToLower((&url.URL{Host: r.Host}).Hostname()), ".")
	switch {
	case !s.Serves(host):
		writeError(w, http.StatusForbidden, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: %.80q is not a name of this server", host), Hint: s.HostHint})
	case isCrossOrigin(r):
		writeError(w, http.StatusForbidden, &api.Error{Code: api.CodeDenied, Message: "refused: the request comes from a page of another origin"})
	case isAPIPath(r.URL.Path):
		s.serveAPI(w, r)
	default:
		serveWithGzipAndETag(w, r, s.serveFile)
	}
}

func isAPIPath(p string) bool {
	return p == path.Clean(p) && (strings.HasPrefix(p, "/v1/") || p == "/metrics")
}

// isCrossOrigin reports whether a page of another origin has caused a request. Such a page may only link to the dashboard.
func isCrossOrigin(r *http.Request) bool {
	own := "http://" + r.Host
	if r.TLS != nil {
		own = "https://" + r.Host
	}
	if origin := r.Header.Get("Origin"); origin != "" && !strings.EqualFold(origin, own) {
		return true
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return (site == "cross-site" || site == "same-site") && r.URL.Path != "/"
}

func (s Site) serveAPI(w http.ResponseWriter, r *http.Request) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		token = ""
	}
	ctx, err := s.Admit(r.Context(), strings.TrimSpace(token), r.RemoteAddr)
	if err != nil {
		w.Header().Set("WWW-Authenticate", `Bearer realm="isonomia"`)
		writeError(w, http.StatusUnauthorized, err)
		return
	}
	setDeadline(w, time.Time{}) // clear the deadline, because authenticated uploads and streams may take as long as they need
	cut := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { // an expired deadline also ends a handler that ignores its context, or has hijacked the connection
		defer close(cut)
		setDeadline(w, time.Now())
	})
	defer func() {
		if !stop() {
			<-cut
		}
	}()
	r = r.Clone(ctx)
	r.Header.Del("Authorization")
	r.Header.Del("Cookie") // cookies belong to other services on this host
	serveWithGzipAndETag(w, r, s.API.ServeHTTP)
}

func setDeadline(w http.ResponseWriter, at time.Time) {
	rc := http.NewResponseController(w)
	_, _ = rc.SetReadDeadline(at), rc.SetWriteDeadline(at) // the errors are ignored, because the connection may be closed
}

// contentTypes replaces the machine's MIME table, which on Windows may declare JavaScript files to be plain text.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8",
	".mjs": "text/javascript; charset=utf-8", ".json": "application/json", ".svg": "image/svg+xml",
}

func (s Site) serveFile(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	name = cmp.Or(name, "index.html")
	missing := &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no %s %.200s", r.Method, r.URL.Path)}
	if s.Files == nil {
		missing.Hint = "This node serves only /metrics. Managers serve the dashboard."
		writeError(w, http.StatusNotFound, missing)
		return
	}
	content, err := fs.ReadFile(s.Files, name)
	if err != nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
		writeError(w, http.StatusNotFound, missing)
		return
	}
	if kind, ok := contentTypes[path.Ext(name)]; ok {
		w.Header().Set("Content-Type", kind)
	}
	_, _ = w.Write(content)
}

func writeError(w http.ResponseWriter, status int, err error) {
	e := &api.Error{Code: api.CodeFailed, Message: err.Error()}
	errors.As(err, &e)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(e)
}

const (
	headerTimeout          = 10 * time.Second // also bounds the TLS handshake
	unauthenticatedTimeout = time.Minute      // time limit for reading and answering a request without a valid token
	idleTimeout            = 2 * time.Minute  // longer than Prometheus's usual scrape intervals, so that it can reuse its connection
	maxHeaderBytes         = 32 << 10
	maxStreams             = 100 // most concurrent streams on one HTTP/2 connection
)

// Serve answers on l until ctx ends or l fails. It closes l and its connections.
func Serve(ctx context.Context, l net.Listener, h http.Handler, errorLog *log.Logger) error {
	srv := &http.Server{Handler: h, ErrorLog: errorLog, BaseContext: func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: headerTimeout, ReadTimeout: unauthenticatedTimeout, WriteTimeout: unauthenticatedTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeaderBytes, HTTP2: &http.HTTP2Config{MaxConcurrentStreams: maxStreams, WriteByteTimeout: unauthenticatedTimeout}}
	defer srv.Close()
	defer context.AfterFunc(ctx, func() { _ = srv.Close() })()
	if err := srv.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
	return nil
}
