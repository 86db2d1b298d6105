package client

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// workerRoute says where to send a request that a logged-in user makes on a worker node: to the worker's socket, or to a manager.
type workerRoute int

const (
	routeSocketOnly  workerRoute = iota
	routeSocketFirst             // falls back to a manager, through the user's login, if the worker node refuses
	routeLoginFirst              // falls back to the worker node's socket if the request to a manager fails
	routeLoginOnly
)

// chooseWorkerRoute routes a request so that the user still gets every answer that the worker would give, even if the login is revoked or limited.
// After a change, it asks the manager first, because the worker may not know of the change yet.
func chooseWorkerRoute(method, path string, changed bool) workerRoute {
	switch {
	case api.ConcernsAskedNode(path):
		return routeSocketOnly
	case method == http.MethodPost && (strings.HasSuffix(path, "/plan") || path == "/v1/whatif"):
		return routeLoginFirst
	case method != http.MethodGet:
		return routeLoginOnly
	case changed, path == "/v1/entrance", path == "/v1/logs", path == "/v1/events", path == "/v1/api-tokens": // a worker node gives only partial answers to these requests
		return routeLoginFirst
	}
	return routeSocketFirst
}

// socketOrLoginTransport is a transport that sends requests to a node's socket. If the node is a worker in the login's cluster, it sends the requests that
// the worker would refuse to a manager instead.
type socketOrLoginTransport struct {
	socket, login *api.Client
	cluster       string      // the ID of the cluster that the user is logged in to
	changed       atomic.Bool // a request that changes the cluster was sent to a manager
}

// needsLogin reports whether the local node refuses to deploy. It asks each time, because a worker without a leader grants everything, and may then
// become a manager.
func (t *socketOrLoginTransport) needsLogin(ctx context.Context) bool {
	e, err := t.socket.Entrance(ctx)
	return err == nil && e.Cluster == t.cluster && e.Caller != nil && !e.Caller.MayDeploy
}

func (t *socketOrLoginTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	way := chooseWorkerRoute(req.Method, req.URL.Path, t.changed.Load())
	switch {
	case way == routeSocketFirst:
		resp, err := t.socket.RoundTrip(req)
		if err != nil || resp.StatusCode != http.StatusForbidden || !t.needsLogin(req.Context()) {
			return resp, err
		}
		_ = resp.Body.Close()
		return t.login.RoundTrip(req)
	case way == routeLoginOnly && t.changed.Load(): // keep sending changes to the manager, which has the uploaded packages
	case way == routeSocketOnly || !t.needsLogin(req.Context()):
		return t.socket.RoundTrip(req)
	case way == routeLoginFirst:
		return t.trySendWithLogin(req)
	}
	t.changed.Store(true)
	return t.login.RoundTrip(req)
}

func (t *socketOrLoginTransport) trySendWithLogin(req *http.Request) (*http.Response, error) {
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

// CloseIdleConnections closes both clients. api.Client.Close calls it.
func (t *socketOrLoginTransport) CloseIdleConnections() {
	t.socket.Close()
	t.login.Close()
}
