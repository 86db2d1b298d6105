package client

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// route says where a request goes that somebody with a login makes on a worker.
type route int

const (
	socketOnly  route = iota
	socketFirst       // and with the login if the worker refuses
	loginFirst        // and to the worker if that fails
	loginOnly
)

// routeOf keeps all answers that the worker would give, also for a login that is revoked or has few rights. After a
// change the manager is asked first, because the worker may not know of it yet.
func routeOf(method, path string, changed bool) route {
	switch {
	case api.ConcernsAskedNode(path):
		return socketOnly
	case method == http.MethodPost && (strings.HasSuffix(path, "/plan") || path == "/v1/whatif"):
		return loginFirst
	case method != http.MethodGet:
		return loginOnly
	case changed, path == "/v1/entrance", path == "/v1/logs", path == "/v1/events", path == "/v1/api-tokens": // a worker answers these in part
		return loginFirst
	}
	return socketFirst
}

// socketAndLogin sends requests to a node's socket. If the node is a worker of the login's cluster, it sends what that
// would refuse to a manager instead.
type socketAndLogin struct {
	socket, login *api.Client
	cluster       string      // of the login
	changed       atomic.Bool // a change was sent with the login
}

// needsLogin asks each time, because a worker without a leader grants everything, and may then become a manager.
func (t *socketAndLogin) needsLogin(ctx context.Context) bool {
	e, err := t.socket.Entrance(ctx)
	return err == nil && e.Cluster == t.cluster && e.Caller != nil && !e.Caller.MayDeploy
}

func (t *socketAndLogin) RoundTrip(req *http.Request) (*http.Response, error) {
	way := routeOf(req.Method, req.URL.Path, t.changed.Load())
	switch {
	case way == socketFirst:
		resp, err := t.socket.RoundTrip(req)
		if err != nil || resp.StatusCode != http.StatusForbidden || !t.needsLogin(req.Context()) {
			return resp, err
		}
		_ = resp.Body.Close()
		return t.login.RoundTrip(req)
	case way == loginOnly && t.changed.Load(): // the manager has the uploads
	case way == socketOnly || !t.needsLogin(req.Context()):
		return t.socket.RoundTrip(req)
	case way == loginFirst:
		return t.tryLogin(req)
	}
	t.changed.Store(true)
	return t.login.RoundTrip(req)
}

func (t *socketAndLogin) tryLogin(req *http.Request) (*http.Response, error) {
	resp, err := t.login.RoundTrip(req)
	if err == nil && resp.StatusCode != http.StatusForbidden || req.Body != nil && req.GetBody == nil {
		return resp, err
	}
	if err == nil {
		_ = resp.Body.Close()
	}
	again := req.Clone(req.Context())
	if req.GetBody != nil {
		if again.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return t.socket.RoundTrip(again)
}

// CloseIdleConnections is called by api.Client.Close.
func (t *socketAndLogin) CloseIdleConnections() {
	t.socket.Close()
	t.login.Close()
}
