package server

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
)

const (
	defaultAPITokenLife = 90 * 24 * time.Hour
	maxAPITokenSystems  = 100
)

func describeAPIToken(t state.APIToken) api.AccessToken {
	return api.AccessToken{Name: t.Name, Role: t.Role, Systems: t.Systems, CopiesOf: t.CopiesOf, Created: t.Created, Expires: t.Expires, By: t.By, Owner: t.Owner}
}

func (n *Server) getAPITokens(r *http.Request) (any, error) {
	out, s := []api.AccessToken{}, n.cluster.State()
	for _, t := range s.APITokens.All() {
		if access.MayManage(r.Context(), s, t) {
			out = append(out, describeAPIToken(t))
		}
	}
	slices.SortFunc(out, func(a, b api.AccessToken) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

func checkAPITokenRequest(req api.AccessTokenRequest) error {
	switch {
	case !state.ValidSystem(req.Name):
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.80q is not a valid name for an API token", req.Name), Hint: config.NameHint}
	case !state.IsPersonRole(req.Role) && req.Role != state.RoleMetrics:
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no role %.80q", req.Role), Hint: "Use metrics, reader, deployer or admin."}
	case req.Role == state.RoleAdmin && len(req.Systems) > 0:
		return &api.Error{Code: api.CodeUsage, Message: "an admin has rights on the whole cluster, and cannot be limited to some systems"}
	case req.TTL < 0:
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a token cannot be valid for %v", req.TTL)}
	case len(req.Systems) > maxAPITokenSystems:
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("an API token can be limited to at most %d systems", maxAPITokenSystems)}
	}
	return nil
}

// postAPIToken creates an API token, and returns its secret only this once. State refuses a token with more rights than its creator has.
func (n *Server) postAPIToken(r *http.Request) (any, error) {
	ctx := r.Context()
	req, err := decode[api.AccessTokenRequest](r)
	req.Role = cmp.Or(req.Role, state.RoleReader)
	if err := cmp.Or(err, checkAPITokenRequest(req), n.checkRightsToSystems(req.Role, req.Systems, req.CopiesOf)); err != nil {
		return nil, err
	}
	s, err := fresh.Read(ctx, n.cluster.Replica, func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	secret, now := api.APITokenPrefix+rand.Text(), time.Now().UTC()
	t := state.APIToken{ID: access.TokenID(secret), Name: req.Name, Role: req.Role, Systems: req.Systems, CopiesOf: req.CopiesOf, Created: now,
		Expires: now.Add(cmp.Or(req.TTL, defaultAPITokenLife)), By: access.Asker(ctx, ""), Maker: access.Person(ctx)}
	if maker, _ := s.Principal(t.Maker); len(t.Systems) == 0 {
		t.Systems, t.CopiesOf = maker.Systems, maker.CopiesOf
	}
	if parent, ok := s.APITokens.Get(t.Maker); ok && req.TTL == 0 && parent.Expires.Before(t.Expires) {
		t.Expires = parent.Expires
	}
	if err := n.cluster.Propose(ctx, state.CreateAPIToken{Token: t}); err != nil {
		return nil, err
	}
	out := describeAPIToken(t)
	out.Owner, out.Token = n.cluster.Raft.State().APITokens.At(t.ID).Owner, secret
	return out, nil
}

func (n *Server) deleteAPIToken(r *http.Request) (any, error) {
	s, err := n.cluster.Read(r.Context())
	if err != nil {
		return nil, err
	}
	for id, t := range s.APITokens.All() {
		if t.Name == r.PathValue("name") && access.MayManage(r.Context(), s, t) {
			return n.revoke(r.Context(), t.Name, state.RevokeAPIToken{ID: id}, func(s *state.State, t state.APIToken) bool { return s.StemsFrom(t, id) })
		}
	}
	return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("you have no API token called %.80q", r.PathValue("name")), Hint: "See isonomia api-token list."}
}
