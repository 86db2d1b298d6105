package web

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/http/httputil"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Local serves the dashboard on loopback, and passes requests of the API on to a node. It asks for a token, because
// services and other users reach loopback too.
type Local struct {
	listener net.Listener
	token    string
}

// ListenLocal opens a TCP port on 127.0.0.1; 0 is any free one.
func ListenLocal(port int) (*Local, error) {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return nil, err
	}
	return &Local{listener: l, token: rand.Text()}, nil
}

// URL returns the address of the dashboard. The token is in the URL's fragment, which browsers never send to a server.
func (l *Local) URL() string { return fmt.Sprintf("http://%s/#token=%s", l.listener.Addr(), l.token) }

// Serve serves the dashboard until ctx ends. It forwards API requests through node, so they run with the rights of that connection's user.
func (l *Local) Serve(ctx context.Context, files fs.FS, node http.RoundTripper) error {
	quiet := log.New(io.Discard, "", 0) // no error log is needed, because the dashboard page reports failures
	proxy := &httputil.ReverseProxy{Transport: retryTransport{node}, ErrorLog: quiet, FlushInterval: -1, Rewrite: func(*httputil.ProxyRequest) {},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			status := http.StatusServiceUnavailable
			if api.CodeOf(err) == api.CodeDenied {
				status = http.StatusForbidden
			}
			writeError(w, status, err)
		},
		ModifyResponse: func(resp *http.Response) error {
			for _, h := range securityHeaders { // the node's HTTPS listener may have set these security headers too, so remove its copies
				resp.Header.Del(h[0])
			}
			return nil
		}}
	forward := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise the server closes the request's body when the answer begins, and a transport that has not yet seen its end cuts the answer off.
		_ = http.NewResponseController(w).EnableFullDuplex() // cannot fail for HTTP/1
		proxy.ServeHTTP(w, r)
	})
	return Serve(ctx, l.listener, Site{Files: files, API: forward, Serves: hostaddr.IsLoopback, HostHint: "Use 127.0.0.1 or localhost.", Admit: l.checkToken}, quiet)
}

func (l *Local) checkToken(ctx context.Context, token, _ string) (context.Context, error) {
	if subtle.ConstantTimeCompare([]byte(token), []byte(l.token)) != 1 {
		return nil, &api.Error{Code: api.CodeDenied, Message: "refused: the token is missing or wrong", Hint: "Open the whole URL that isonomia ui has printed. Each start of isonomia ui creates a new token."}
	}
	return ctx, nil
}

// retryTransport repeats a GET once if its node died during the request. The next connection goes to another manager, if there is one.
type retryTransport struct{ node http.RoundTripper }

func (a retryTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := a.node.RoundTrip(r)
	if api.CodeOf(err) == api.CodeUnreachable && r.Method == http.MethodGet && r.Body == nil {
		return a.node.RoundTrip(r)
	}
	return resp, err
}
