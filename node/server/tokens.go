package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

func (n *Server) getTokens(*http.Request) (any, error) {
	out := []api.Token{}
	for _, t := range n.cluster.State().Tokens.All() {
		token := api.Token{ID: t.ID, Role: t.Role, UsesLeft: t.UsesLeft, Expires: t.Expires, Created: t.Created, By: t.By}
		if len(t.Systems) > 0 {
			token.Systems = &t.Systems // a pointer keeps the released type comparable
		}
		out = append(out, token)
	}
	slices.SortFunc(out, func(a, b api.Token) int { return a.Created.Compare(b.Created) })
	return out, nil
}

// postToken creates a token for joining machines.
func (n *Server) postToken(r *http.Request) (any, error) {
	req, err := decode[api.TokenRequest](r)
	if err != nil {
		return nil, err
	}
	return n.createJoinToken(r.Context(), req, nil)
}

// postDedicatedToken creates a token for workers that run and serve only some systems.
func (n *Server) postDedicatedToken(r *http.Request) (any, error) {
	req, err := decode[api.DedicatedTokenRequest](r)
	if err != nil {
		return nil, err
	}
	const maxSystems = 100
	if len(req.Systems) == 0 || len(req.Systems) > maxSystems {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a worker can be dedicated to between 1 and %d systems", maxSystems)}
	}
	for _, system := range req.Systems {
		if err := cluster.CheckSystem(system); err != nil {
			return nil, err
		}
	}
	systems := slices.Compact(slices.Sorted(slices.Values(req.Systems)))
	return n.createJoinToken(r.Context(), api.TokenRequest{Role: state.RoleWorker, Uses: req.Uses, TTL: req.TTL, By: req.By}, systems)
}

func (n *Server) createJoinToken(ctx context.Context, req api.TokenRequest, systems []string) (any, error) {
	req.Role, req.Uses, req.TTL = cmp.Or(req.Role, state.RoleManager), cmp.Or(req.Uses, 1), cmp.Or(req.TTL, time.Hour)
	if err := checkToken(req); err != nil {
		return nil, err
	}
	return n.createToken(ctx, state.Token{Role: req.Role, Systems: systems, UsesLeft: req.Uses, By: access.Asker(ctx, req.By)}, req.TTL)
}

func checkToken(req api.TokenRequest) error {
	switch {
	case req.Role != state.RoleManager && req.Role != state.RoleWorker:
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no role %q", req.Role), Hint: "A node is a manager or a worker."}
	case req.Uses < 1 || req.Uses > 1000:
		return &api.Error{Code: api.CodeUsage, Message: "a join token must allow between 1 and 1000 uses"}
	case req.TTL < time.Second || req.TTL > 30*24*time.Hour:
		return &api.Error{Code: api.CodeUsage, Message: "a join token must be valid for between one second and 30 days"}
	}
	return nil
}

func (n *Server) deleteToken(r *http.Request) (any, error) {
	return struct{}{}, n.cluster.Propose(r.Context(), state.RevokeToken{ID: r.PathValue("id")})
}

// HashSecret is what State keeps of a token's secret.
func HashSecret(secret []byte) []byte {
	sum := sha256.Sum256(secret)
	return sum[:]
}
