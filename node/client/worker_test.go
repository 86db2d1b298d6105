package client

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// cannedNode answers with its name in the header Server, and refuses one path.
type cannedNode struct {
	name, refuses string
	entrance      api.Entrance
}

func (n cannedNode) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Server", n.name)
	if req.URL.Path == n.refuses {
		w.WriteHeader(http.StatusForbidden)
	}
	err := json.NewEncoder(w).Encode(n.entrance)
	return w.Result(), err
}

func TestLoginOnAWorker(t *testing.T) {
	t.Parallel()
	worker := api.Entrance{Cluster: "ours", Caller: &api.Caller{}}
	for _, c := range []struct {
		node          api.Entrance
		request, want string
	}{
		{worker, "POST /v1/deploy", "login"},
		{worker, "GET /v1/audit", "login"},
		{worker, "GET /v1/logs", "login"},
		{worker, "GET /v1/status", "socket"},
		{worker, "POST /v1/plan", "socket"},
		{worker, "POST /v1/reconstruct", "socket"},
		{api.Entrance{Cluster: "another", Caller: &api.Caller{}}, "POST /v1/deploy", "socket"},
		{api.Entrance{Cluster: "ours", Caller: &api.Caller{MayDeploy: true}}, "POST /v1/deploy", "socket"},
	} {
		both := &socketOrLoginTransport{cluster: "ours",
			socket: api.NewClientWithTransport("", cannedNode{"socket", "/v1/audit", c.node}),
			login:  api.NewClientWithTransport("", cannedNode{name: "login", refuses: "/v1/plan"})}
		method, path, _ := strings.Cut(c.request, " ")
		req, _ := http.NewRequestWithContext(t.Context(), method, path, strings.NewReader("{}"))
		resp, err := both.RoundTrip(req)
		testkit.Check(t, err)
		_ = resp.Body.Close()
		if got := resp.Header.Get("Server"); got != c.want {
			t.Errorf("%s on %+v went to the %s", c.request, c.node, got)
		}
	}
}
