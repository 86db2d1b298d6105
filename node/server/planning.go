package server

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/fresh"
)

// leaderPlanTimeout is how long a node waits for the leader's plan before it makes the plan itself.
const leaderPlanTimeout = 3 * time.Second

// planRequest is a request for a plan, with the schemas of its packages: the leader may not have the packages.
type planRequest struct {
	api.PlanRequest
	Schemas map[string]state.Schema `json:"schemas,omitempty"`
}

func (req planRequest) sum() [sha256.Size]byte { return sha256.Sum256(mustJSON(req)) }

func (n *deploys) postPlan(r *http.Request) (any, error) {
	n.busy()
	asked, err := decode[api.PlanRequest](r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	req := planRequest{PlanRequest: asked}
	s, err := n.readForPlan(ctx)
	if err == nil {
		req.Schemas, err = n.content.Schemas(ctx, req.Packages)
	}
	if err != nil {
		return nil, err
	}
	if req.IsLarge() && !n.fsm.IsLeader() && s.Nodes.At(n.id.ID).Server {
		if out, err := n.leaderPlan(ctx, req); err == nil {
			return out, nil
		} // else the model is wrong, or the leader is gone or of an older release: this node finds out which
	}
	return n.plan(s, req)
}

// readForPlan returns a State as new as the leader's, in which agents that have just started are back.
func (n *deploys) readForPlan(ctx context.Context) (*state.State, error) {
	return fresh.Read(ctx, n.fsm, func(node string) bool {
		there := n.mesh.Status(node)
		return there == mesh.StatusAlive || there == mesh.StatusSuspect
	})
}

// leaderPlan returns the leader's api.Plan as JSON.
func (n *deploys) leaderPlan(ctx context.Context, req planRequest) (out json.RawMessage, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderPlanTimeout)
	defer cancel()
	err = n.fsm.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		out, err = n.peers.Call(ctx, leader, http.MethodPost, "/plan", mustJSON(req))
		return err
	})
	return out, err
}

// handlePlan is the leader's side of leaderPlan.
func (n *deploys) handlePlan(ctx context.Context, body []byte) ([]byte, error) {
	n.busy()
	var req planRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: "the request is not the JSON expected: " + err.Error()}
	}
	s, err := n.fsm.Read(ctx)
	if err != nil {
		return nil, err
	}
	out, err := n.plan(s, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// plan composes the requested change on a State. The leader keeps it for the deploy that may follow.
func (n *deploys) plan(s *state.State, req planRequest) (api.Plan, error) {
	if req.ParseOnly {
		ParseModel(state.Source{Files: req.Files})
		return api.Plan{}, nil
	}
	u, err := planChange(s, req.PlanRequest, req.Schemas)
	if err != nil {
		return api.Plan{}, err
	}
	if req.IsLarge() && !u.same && n.fsm.IsLeader() {
		n.last.keep(s, req, u)
	}
	out := apiPlan(s, u)
	out.SelfContained = u.selfContained && req.IsLarge()
	if len(req.Explain) > 0 {
		err = explain(s, req.PlanRequest, u, &out)
	}
	return out, err
}

// keepChangeFor bounds how long a change that nobody deploys takes memory.
const keepChangeFor = 30 * time.Second

// lastChange caches the change of the newest plan. Composing is deterministic, so the same request on the same State has
// the same result. The zero value is empty.
type lastChange struct {
	mu      sync.Mutex // guards what follows
	state   *state.State
	request [sha256.Size]byte
	change  change
	expiry  *time.Timer
}

func (l *lastChange) keep(s *state.State, req planRequest, u change) {
	sum := req.sum()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state, l.request, l.change = s, sum, u
	if l.expiry == nil {
		l.expiry = time.AfterFunc(keepChangeFor, func() { l.take(nil, planRequest{}) })
	}
	l.expiry.Reset(keepChangeFor)
}

// take empties the cache, and returns its change if that was composed for this request on this State.
func (l *lastChange) take(s *state.State, req planRequest) (change, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	u, on := l.change, l.state
	l.state, l.change = nil, change{}
	return u, on != nil && on == s && l.request == req.sum()
}
