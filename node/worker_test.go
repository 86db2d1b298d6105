package node

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// awaitRoles waits for the version of State that has roles and signed build records.
func awaitRoles(t *testing.T, n *testNode) {
	t.Helper()
	await(t, 60*time.Second, func() string {
		if n.fsm.State().Version < 3 {
			return "the cluster knows no workers yet"
		}
		return ""
	})
}

// startWorker starts an agent that joins as a worker.
func startWorker(t *testing.T, name string, join *testNode) *testNode {
	t.Helper()
	awaitRoles(t, join)
	tok, err := join.CreateToken(t.Context(), api.TokenRequest{Role: state.RoleWorker})
	if err != nil {
		t.Fatal(err)
	}
	return runNode(t, Config{Dir: nodeDir(t), Name: name, Bind: ownAddress() + ":0", StopServices: true, Allowed: rights.Allowed{Root: true}, Log: testLog().With("at", name),
		Token: tok.Token, Join: []string{join.mesh.Addr()}})
}

// TestWorkerDecidesNothing: a worker runs services and says what becomes of them. Whoever has its key and changes its agent gets nothing else
// from the cluster, whatever way he tries.
func TestWorkerDecidesNothing(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	w := startWorker(t, "w1", n1)
	n1.deploy(echoModel(t, "w1", "1"), nil) // its reports are taken
	if n := n1.fsm.State().Nodes.At(w.id.ID); n.Role() != state.RoleWorker || len(n1.cluster.Voters()) != 1 {
		t.Fatalf("%+v, voters %v", n, n1.cluster.Voters())
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	own := n1.fsm.State().Nodes.At(w.id.ID)
	res, err := w.fsm.Propose(ctx, state.UpdateNode{ID: own.ID, Host: own.Host, Attributes: own.Attributes, Version: own.Version, StateMax: own.StateMax})
	if err != nil || res[0].Err() != nil {
		t.Errorf("where it is itself: %+v, %v", res, err)
	}
	other := n1.fsm.State().Nodes.At(n1.id.ID)
	for what, cmd := range map[string]state.Command{
		"where another node is": state.UpdateNode{ID: other.ID, Host: "127.0.0.66", Attributes: other.Attributes, StateMax: other.StateMax},
		"what a build gave":     state.RecordBuild{Replace: true, Build: state.BuildRecord{Input: "in", Output: "out"}},
		"a token":               state.CreateToken{Token: state.Token{ID: "x", UsesLeft: 9}},
		"a removal":             state.RemoveNode{ID: other.ID},
		"that it is a manager":  state.From{Node: other.ID},
	} {
		if res, err := w.fsm.Propose(ctx, cmd); err != nil || res[0].Code != state.ErrDenied {
			t.Errorf("%s: %+v, %v", what, res, err)
		}
	}

	evil := api.PlanRequest{Kind: "deploy", System: "evil", Files: map[string][]byte{"services.hcl": []byte(echoModel(t, "n1", "1"))}}
	plan, err := n1.Plan(ctx, evil)
	if err != nil {
		t.Fatal(err)
	}
	deploy := api.DeployRequest{PlanRequest: evil, Proposal: "evil", Base: plan.Base, Digest: plan.Digest, By: "the-boss"}
	for _, ask := range []struct {
		method, path string
		body         any
	}{
		{"POST", "/v1/tokens", api.TokenRequest{}}, {"POST", "/v1/deploy", deploy}, {"POST", "/v1/compose", deploy},
		{"POST", "/v1/compose", replacement{deploy, "nobody's"}}, {"POST", "/v1/exec", api.ExecRequest{Service: "echo", Command: []string{"id"}}},
		{"POST", "/v1/snapshots", api.SnapshotRequest{Service: "echo"}}, {"GET", "/v1/logs?service=echo", nil}, {"GET", "/v1/snapshots/archive?service=echo", nil},
		{"POST", "/v1/recover", api.RecoverRequest{}}, {"GET", "/v1/ingress/log", nil},
	} {
		body, _ := json.Marshal(ask.body)
		if _, err := rpc.Ask(ctx, rawCall(ask.method, ask.path), w.peers, n1.id.ID, body); api.CodeOf(err) != api.CodeDenied {
			t.Errorf("%s %s: %v", ask.method, ask.path, err)
		}
	}
	tryCallsAsWorker(ctx, t, w, n1, io.Discard)
	if _, err := w.Deploy(ctx, deploy); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("at its own console: %v", err)
	}

	c, err := w.mesh.Dial(ctx, n1.id.ID, mesh.ProtoRaft) // there it would be a server, and could claim to lead
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	if k, err := c.Read(make([]byte, 1)); k > 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("raft speaks with a worker: %d, %v", k, err)
	}

	s, err := n1.fsm.Read(ctx)
	if err != nil || s.Systems.Has("evil") || s.Builds.Len() > 0 || s.Tokens.Has("x") || s.Nodes.At(other.ID).Host != other.Host {
		t.Errorf("State has what a worker wanted: %v", err)
	}
	if _, err := rpc.Ask(ctx, rawCall(http.MethodGet, "/v1/members"), w.peers, n1.id.ID, nil); err != nil {
		t.Errorf("it may not look at State: %v", err)
	}
}

// Every request of the API says what it needs, and what changes something is for no worker.
func TestRights(t *testing.T) {
	t.Parallel()
	may := map[string]bool{"GET /v1/version": true, "GET /v1/members": true, "GET /v1/cluster": true, "GET /v1/infrastructure": true, "GET /v1/status": true, "GET /v1/ports": true,
		"GET /v1/ingress": true, "GET /v1/addresses": true, "GET /v1/usage": true, "GET /v1/usage/history": true, "GET /v1/usage/report": true, "GET /metrics": true, "GET /v1/discovery/nodes": true, "GET /v1/discovery/services": true,
		"GET /v1/history": true, "GET /v1/graph": true, "GET /v1/systems": true, "GET /v1/tokens": true, "GET /v1/snapshots": true, "GET /v1/volumes": true, "GET /v1/watch": true, "POST /v1/plan": true, "POST /v1/whatif": true,
		"GET /v1/backup/status": true, "GET /v1/backup/remotes": true, "GET /v1/backup/progress": true, "GET /v1/alerts": true,
		"GET /v1/certificates": true, "GET /v1/certificates/root": true, "GET /v1/certificates/settings": true,
		"GET /v1/openapi.json": true, "GET /v1/transfers": true, "GET /v1/entrance": true, "GET /v1/copies": true, "GET /v1/images": true, "POST /v1/compose": true, "POST /v1/sequence": true} // which look again
	// It only wakes the loop by which the node announces its own settings anyway, and node allow must work on a worker too.
	may["POST /v1/permissions/announce"] = true
	may["POST /v1/deploy/stamp"] = true // it writes nothing, and only the order of stamps counts
	n := server.New(server.Config{Cluster: &cluster.Client{}})
	for needs, routes := range n.Routes() {
		for pattern := range routes {
			if (needs == access.Look) != may[pattern] {
				t.Errorf("%s: a worker may %v", pattern, needs)
			}
		}
	}
}

// replacement is a node's request to have an instance replaced.
type replacement struct {
	api.DeployRequest
	Useless string `json:"useless"`
}

// rawCall is a call whose bodies are sent as they are.
func rawCall(method, path string) rpc.Call[[]byte, []byte] {
	return rpc.Call[[]byte, []byte]{Pattern: method + " " + path}
}
