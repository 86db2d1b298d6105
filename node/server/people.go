package server

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
)

// People operate the cluster from their own machines, over the mesh port, each with a key that State knows. A manager
// checks State at each request, so a revocation takes effect at once.

// servePeople answers people until ctx ends.
func (n *Server) servePeople(ctx context.Context, start fresh.Start) error {
	srv := &http.Server{Handler: start.Hold(n.handler()), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, ErrorLog: quietLog(n.cfg.Log),
		ConnContext: access.OfPerson(func(key string) string { return n.cluster.State().People.At(key).Name })}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(n.cluster.Mesh.Listener(mesh.ProtoPerson)) }()
	select {
	case err := <-done:
		if ctx.Err() == nil && !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	case <-ctx.Done():
	}
	_ = srv.Close()
	<-done //nolint:errcheck // it says that the server was closed
	return nil
}

// Entrance returns the managers' addresses and the role of a person.
func (n *Server) Entrance(p state.Person) api.Entrance {
	s := n.cluster.State()
	e := api.Entrance{Cluster: s.Cluster.ID, CA: s.Cluster.CA, Name: p.Name, Role: p.Role, Systems: p.Systems}
	for id, node := range s.Nodes.All() {
		addr, known := n.cluster.Mesh.Resolve(id)
		switch {
		case !known || node.Removed || node.Left:
		case node.Server:
			e.Managers = append(e.Managers, api.Entry{ID: id, Address: addr})
		case !node.Down && len(e.Workers) < api.MaxEntries:
			e.Workers = append(e.Workers, api.Entry{ID: id, Address: addr})
		}
	}
	slices.SortFunc(e.Managers, func(a, b api.Entry) int { // this node first, because it is known to answer
		return cmp.Or(cmp.Compare(b2i(b.ID == n.cluster.Self), b2i(a.ID == n.cluster.Self)), cmp.Compare(a.ID, b.ID))
	})
	e.Managers = e.Managers[:min(len(e.Managers), api.MaxEntries)]
	return e
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (n *Server) getEntrance(r *http.Request) (any, error) {
	p, _ := n.cluster.State().Principal(access.Person(r.Context()))
	e := n.Entrance(p)
	e.Caller = n.guard().Describe(r.Context())
	return e, nil
}

func (n *Server) getPeople(*http.Request) (any, error) {
	out := []api.Person{}
	s := n.cluster.State()
	for id, p := range s.People.All() {
		out = append(out, api.Person{ID: id, Name: p.Name, Role: p.Role, Systems: p.Systems, CopiesOf: p.CopiesOf, InvitedBy: p.By, Since: &p.Since})
	}
	for _, t := range s.Tokens.All() {
		if state.IsPersonRole(t.Role) && t.UsesLeft > 0 && t.Expires.After(time.Now()) {
			out = append(out, api.Person{Name: t.Person, Role: t.Role, Systems: t.Systems, CopiesOf: t.CopiesOf, InvitedBy: t.By, Expires: &t.Expires})
		}
	}
	slices.SortFunc(out, func(a, b api.Person) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out, nil
}

// postInvite makes a token with which one person gets access from one machine.
func (n *Server) postInvite(ctx context.Context, req api.Invitation) (any, error) {
	req.Role, req.TTL = cmp.Or(req.Role, state.RoleReader), cmp.Or(req.TTL, time.Hour)
	switch {
	case !state.ValidSystem(req.Name):
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid user name", req.Name), Hint: config.NameHint}
	case !state.IsPersonRole(req.Role):
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no role %q", req.Role), Hint: "A user's role is admin, deployer or reader."}
	case req.Role == state.RoleAdmin && len(req.Systems) > 0:
		return nil, &api.Error{Code: api.CodeUsage, Message: "an admin has rights on the whole cluster, and cannot be limited to some systems"}
	}
	if err := n.checkRightsToSystems(req.Role, req.Systems, req.CopiesOf); err != nil {
		return nil, err
	}
	return n.createToken(ctx, state.Token{Role: req.Role, Person: req.Name, Systems: req.Systems, CopiesOf: req.CopiesOf, UsesLeft: 1, By: access.Asker(ctx, "")}, req.TTL)
}

func (n *Server) deletePerson(r *http.Request) (any, error) {
	name := r.PathValue("name")
	out, err := n.revoke(r.Context(), name, state.RevokePerson{Name: name}, func(_ *state.State, t state.APIToken) bool { return t.Owner == name })
	if err != nil {
		return nil, err
	}
	n.cfg.Emit(api.Event{Kind: "revoked", Message: fmt.Sprintf("user %s: the user's access was revoked by %s", name, access.Asker(r.Context(), ""))})
	return out, nil
}

// revoke proposes a revocation, and names the API tokens that it ends.
func (n *Server) revoke(ctx context.Context, name string, revocation state.Command, ends func(*state.State, state.APIToken) bool) (api.Revocation, error) {
	out := api.Revocation{Name: name, APITokens: []string{}}
	s, err := n.cluster.Read(ctx)
	if err != nil {
		return out, err
	}
	for _, t := range s.APITokens.All() {
		if ends(s, t) {
			out.APITokens = append(out.APITokens, t.Name)
		}
	}
	slices.Sort(out.APITokens)
	return out, n.cluster.Propose(ctx, revocation)
}

// createToken stores a token that lives so long, and shows it once.
func (n *Server) createToken(ctx context.Context, made state.Token, ttl time.Duration) (any, error) {
	s := n.cluster.State()
	ca, err := x509.ParseCertificate(s.Cluster.CA) // this node's own certificate may still be of a former one
	if err != nil {
		return nil, fmt.Errorf("read the CA's certificate: %w", err)
	}
	tok := mesh.NewToken((&mesh.CA{Cert: ca}).Fingerprint())
	made.ID, made.Created = tok.ID, time.Now().UTC()
	made.Expires = made.Created.Add(ttl)
	made.Key = tok.Key().Public().(ed25519.PublicKey)
	err = n.cluster.Propose(ctx, state.CreateToken{Token: made})
	return api.TokenCreated{ID: tok.ID, Token: tok.String()}, err
}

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
func (n *Server) postToken(ctx context.Context, req api.TokenRequest) (any, error) {
	return n.createJoinToken(ctx, req, nil)
}

// postDedicatedToken creates a token for workers that run and serve only some systems.
func (n *Server) postDedicatedToken(ctx context.Context, req api.DedicatedTokenRequest) (any, error) {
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
	return n.createJoinToken(ctx, api.TokenRequest{Role: state.RoleWorker, Uses: req.Uses, TTL: req.TTL, By: req.By}, systems)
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
