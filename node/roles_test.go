package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// TestSensitiveRoutesKeepTheirRights pins the rights that docs/reference/SECURITY.md names. TestRights pins what workers may do.
func TestSensitiveRoutesKeepTheirRights(t *testing.T) {
	t.Parallel()
	routes := server.New(server.Config{Cluster: &cluster.Client{}}).Routes()
	for right, patterns := range map[access.Right][]string{
		access.Deploy: {"POST /v1/secrets/reveal", "GET /v1/model", "POST /v1/project", "GET /v1/snapshots/archive", "GET /v1/snapshots/diff"},
		access.Operate: {"POST /v1/people", "POST /v1/tokens", "POST /v1/recovery-key", "POST /v1/backup/remotes", "POST /v1/backup/remotes/set",
			"POST /v1/alerts/receivers", "POST /v1/certificates/settings", "POST /v1/certificates/hooks", "POST /v1/addresses"},
	} {
		for _, pattern := range patterns {
			if routes[right][pattern] == nil {
				t.Errorf("%s must need the right to %s", pattern, right)
			}
		}
	}
	for pattern := range routes[access.See] {
		if !strings.HasPrefix(pattern, "GET ") && !strings.HasSuffix(pattern, "/plan") && !strings.Contains(pattern, "/v1/api-tokens") {
			t.Errorf("a reader may %s, which is neither a query, a plan nor about the reader's own tokens", pattern)
		}
	}
}

// logIn invites a user, and returns the client of a new computer of that user.
func (n *testNode) logIn(name, role string) *api.Client {
	n.t.Helper()
	invited, err := n.Invite(n.t.Context(), api.Invitation{Name: name, Role: role})
	testkit.Check(n.t, err)
	entered, err := login.Contexts(n.t.TempDir()).Enter(n.t.Context(), "", name, n.mesh.Addr(), invited.Token)
	testkit.Check(n.t, err)
	n.t.Cleanup(entered.Close)
	return entered.Client()
}

func TestAdminOverseesUsers(t *testing.T) {
	t.Parallel()
	n, ctx := startNodeWithSecret(t), t.Context()
	admin, reader := n.logIn("eve", state.RoleAdmin), n.logIn("bob", state.RoleReader)
	laptop, desktop := n.logIn("ann", state.RoleDeployer), n.logIn("ann", state.RoleDeployer)

	if _, err := reader.RevealSecret(ctx, api.SecretRequest{Name: "db"}); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("a reader asks for a secret: %v", err)
	}
	if got, err := laptop.RevealSecret(ctx, api.SecretRequest{Name: "db"}); err != nil || string(got.Value) != canary {
		t.Errorf("a deployer asks for a secret: %q, %v", got.Value, err)
	}
	for _, want := range []string{"bob: secrets/reveal db: refused", "ann: secrets/reveal db: done"} {
		await(t, time.Minute, func() string { // an entry is written after the answer
			entries, _ := n.audit.Tail(100)
			if !slices.ContainsFunc(entries, func(e api.Event) bool { return strings.HasPrefix(e.By+": "+e.Message, want) && e.From != "" }) {
				return "the audit log has no entry with an address for " + want
			}
			return ""
		})
	}

	token, err := laptop.CreateAPIToken(ctx, api.AccessTokenRequest{Name: "ci"})
	if life := token.Expires.Sub(token.Created); err != nil || life != 90*24*time.Hour {
		t.Errorf("an API token is valid for %v: %v", life, err)
	}
	if listed, err := admin.APITokens(ctx); err != nil || len(listed) != 1 {
		t.Errorf("an admin lists another user's API token: %+v, %v", listed, err)
	}
	if err := admin.RevokeAPIToken(ctx, "ci"); err != nil {
		t.Errorf("an admin revokes another user's API token: %v", err)
	}

	testkit.Check(t, admin.RevokePerson(ctx, "ann"))
	for name, computer := range map[string]*api.Client{"laptop": laptop, "desktop": desktop} {
		if _, err := computer.Members(ctx); api.CodeOf(err) != api.CodeDenied {
			t.Errorf("the %s of a revoked user: %v", name, err)
		}
	}
}
