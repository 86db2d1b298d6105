package access

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// AttrHTTPS is the attribute with the HOST:PORT of a node's HTTPS listener. It is absent if there is none.
const AttrHTTPS = "isonomia_https"

const tokensPath = "/v1/api-tokens" //nolint:gosec // not a secret

// metricsRolePaths are the only API paths open to metrics-only tokens. Workers see such tokens, so these paths must be read-only (right Look).
var metricsRolePaths = []string{"/metrics", "/v1/discovery/nodes", "/v1/discovery/services"}

// TokenID returns the id of an API token in State. A fast hash is enough, because the secret is random.
func TokenID(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }

// CheckToken returns why a node does not accept an API token; nil if it does.
func CheckToken(s *state.State, node, id string, now time.Time) error {
	const create = "Create one with isonomia api-token create NAME, and send it as Authorization: Bearer TOKEN."
	switch t, known := s.APITokens.Get(id); {
	case !known:
		return &api.Error{Code: api.CodeDenied, Message: "refused: the API token is missing, unknown or revoked", Hint: create}
	case !now.Before(t.Expires):
		return &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: the API token %s expired at %s", t.Name, t.Expires.UTC().Format(time.RFC3339)), Hint: create}
	case !s.IsMember(node) || s.Nodes.At(node).Left: // a former member would not learn that a token was revoked
		return &api.Error{Code: api.CodeDenied, Message: "refused: this node is no longer a member of the cluster", Hint: "Send the request to a manager node."}
	case t.Role != state.RoleMetrics && !isManager(s, node):
		return &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: %s is a worker, and accepts only tokens with the role metrics", s.NodeName(node)),
			Hint: "Send the request to a manager node. The worker has seen this token, so replace it: isonomia api-token revoke " + t.Name}
	}
	return nil
}

// WithToken returns a request context that records the caller's API token and network address.
func WithToken(ctx context.Context, s *state.State, id, from string) context.Context {
	p, _ := s.Principal(id)
	return context.WithValue(ctx, callerKey{}, caller{person: id, token: true, name: p.Name, from: from})
}

// recheckAPIToken checks a caller's token again, because the steps of a sequence run later. For more than reading it asks the leader, since a
// disconnected node has not seen revocations.
func (g Guard) recheckAPIToken(ctx context.Context, by caller, needs Right) (err error) {
	if !by.token {
		return nil
	}
	s := g.State()
	if needs >= Deploy && rightsOf[s.APITokens.At(by.person).Role] >= needs {
		if s, err = g.Read(ctx); err != nil {
			return err
		}
	}
	return CheckToken(s, g.Node, by.person, time.Now())
}

// Describe returns the caller of a request, with the rights that this node gives; nil for another node.
func (g Guard) Describe(ctx context.Context) *api.Caller {
	by, s := callerOf(ctx), g.State()
	if by.node != "" {
		return nil
	}
	has, _ := rightOf(by, s, g.Node, g.Leader())
	p, _ := s.Principal(by.person)
	c := &api.Caller{Name: by.name, Systems: p.Systems, MayDeploy: has >= Deploy, MayOperate: has >= Operate}
	for role, right := range rightsOf {
		if right == has {
			c.Role = role
		}
	}
	if t, ok := s.APITokens.Get(by.person); ok {
		c.Expires = &t.Expires
	}
	return c
}

// MayManage reports whether the caller may list and revoke an API token. Only admins may manage the tokens of other users.
func MayManage(ctx context.Context, s *state.State, t state.APIToken) bool {
	by := callerOf(ctx)
	switch p, known := s.Principal(by.person); {
	case by.person == "" || p.Role == state.RoleAdmin:
		return true
	case by.token:
		return s.StemsFrom(t, by.person)
	default:
		return known && t.Owner == p.Name
	}
}
