package node

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

// TestPersonFromElsewhere: somebody operates the cluster from a machine that is none of its nodes, as far as his role goes, and is on record
// with his name. He is cut off when he is revoked.
func TestPersonFromElsewhere(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	await(t, 60*time.Second, func() string {
		if v := n.fsm.State().Version; v < 3 {
			return fmt.Sprintf("State of version %d knows no people", v)
		}
		return ""
	})
	invited, err := n.Invite(t.Context(), api.Invitation{Name: "ann", Role: "deployer", Systems: []string{"shop"}})
	if err != nil {
		t.Fatal(err)
	}
	enter := func(name string) (*login.Login, error) {
		return login.Contexts(t.TempDir()).Enter(t.Context(), "", name, n.mesh.Addr(), invited.Token)
	}
	if _, err := enter("bob"); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("bob used ann's token: %v", err)
	}
	ann, err := enter("ann")
	if err != nil {
		t.Fatal(err)
	}
	defer ann.Close()
	if _, err := enter("ann"); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("a token was used twice: %v", err)
	}

	c := ann.Client()
	deploy := func(c *api.Client, system string) error {
		req := api.PlanRequest{Kind: "deploy", System: system, Files: map[string][]byte{"services.hcl": []byte(`service "db" { type = "sqlite-database" }`)}}
		plan, err := c.Plan(t.Context(), req)
		if err != nil {
			return err
		}
		_, err = c.Deploy(t.Context(), api.DeployRequest{PlanRequest: req, Proposal: "of-" + system, Base: plan.Base, Digest: plan.Digest, By: "the-boss"})
		return err
	}
	if err := deploy(c, "shop"); err != nil {
		t.Error(err)
	}
	if err := deploy(c, ""); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("she planned for another system: %v", err)
	}
	if _, err := c.Deploy(t.Context(), api.DeployRequest{PlanRequest: api.PlanRequest{Kind: "deploy"}, Proposal: "p"}); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("she deployed another system: %v", err)
	}
	if err := deploy(n.Client, "other"); err != nil {
		t.Fatal(err)
	}
	for _, req := range []api.CopySnapshotRequest{{System: "shop", FromSystem: "other"}, {System: "other", FromSystem: "shop"}, {System: "shop", FromSystem: "other", FromBackup: api.LatestBackup}} {
		body, _ := json.Marshal(req)
		for _, path := range []string{"/v1/snapshots/copy", "/v1/restore/whole/copy"} {
			post, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, path, bytes.NewReader(body))
			resp, err := c.RoundTrip(post)
			testkit.Check(t, err)
			if resp.Body.Close(); resp.StatusCode != http.StatusForbidden {
				t.Errorf("she sent %s to %s: %s", body, path, resp.Status)
			}
		}
	}
	if seen := systemsSeen(t, c); !slices.Equal(seen, []string{"", "shop"}) {
		t.Errorf("her events and ports are of the systems %q", seen)
	}
	if _, err := c.CreateToken(t.Context(), api.TokenRequest{}); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("she made a token for a machine: %v", err)
	}
	if history, err := c.History(t.Context(), "shop", true); err != nil || len(history) != 1 || history[0].By != "ann" {
		t.Errorf("%+v, %v", history, err)
	}
	n.awaitAudit(api.EventQuery{Tail: -1}, "ann: deploy: done") // it is only accepted until the deployment ends
	var record []string
	for e, err := range n.Events(t.Context(), api.EventQuery{Tail: -1, Audit: true}) {
		if err != nil {
			t.Fatal(err)
		}
		record = append(record, e.By+": "+e.Message)
	}
	all := strings.Join(record, "\n")
	contains(t, all, "ann: deploy deploy: done", "ann: plan deploy: refused", "ann: deploy deploy: refused: ann is deployer of shop only, and has no access to other systems", "ann: tokens: refused: ann is deployer, and so may not operate the cluster", "people ann deployer: done")

	keepsToHerSystem(t, c, n)

	if err := n.RevokePerson(t.Context(), "ann"); err != nil {
		t.Fatal(err)
	}
	for range 2 { // in the connection that she has, and in another one
		if _, err := c.Members(t.Context()); api.CodeOf(err) != api.CodeDenied {
			t.Errorf("she is still let in, or not told why: %v", err)
		}
	}
	if _, err := c.Members(t.Context()); err == nil || !strings.Contains(err.Error(), "the access was revoked") {
		t.Errorf("she is not told why: %v", err)
	}
	if _, err := enter("ann"); err == nil {
		t.Error("she is in again")
	}
}

// keepsToHerSystem checks that a deployer of shop gets nothing of others, even with the digest of a plan that an admin has made.
func keepsToHerSystem(t *testing.T, ann *api.Client, admin *testNode) {
	t.Helper()
	deploy := func(c *api.Client, system, model string) (notes []string, err error) {
		req := api.PlanRequest{Kind: "deploy", System: system, Files: map[string][]byte{"services.hcl": []byte(`service "db" { type = "sqlite-database" }` + "\n" + model)}}
		plan, err := admin.Plan(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Deploy(t.Context(), api.DeployRequest{PlanRequest: req, Proposal: fmt.Sprint(system, plan.Base), Base: plan.Base, Digest: plan.Digest})
		return plan.Notes, err
	}
	as := func(user string) string {
		return fmt.Sprintf("service \"job\" {\n type = \"job\"\n schedule = \"0 0 29 2 *\"\n run {\n command = [\"true\"]\n user = %q\n}\n}\n", user)
	}
	if _, err := deploy(admin.Client, "other", as("nobody")); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]string{"nobody": "belongs to a system that you may not deploy", "root": "has full control", "no-such-account": "belong to the admins"} {
		if _, err := deploy(ann, "shop", as(user)); api.CodeOf(err) != api.CodeDenied || !strings.Contains(err.Error(), want) {
			t.Errorf("as %s: %v", user, err)
		}
	}
	notes, err := deploy(admin.Client, "shop", as("nobody"))
	if err != nil {
		t.Fatal(err)
	}
	contains(t, strings.Join(notes, "\n"), "the account nobody is shared with other")
	if _, err := deploy(ann, "shop", as("nobody")+"# changed"); err != nil {
		t.Errorf("she cannot deploy what an admin has deployed: %v", err)
	}
	if os.Geteuid() == 0 {
		checkOnlyAdminActsAsRoot(t, ann, admin.Client)
	}
}

func checkOnlyAdminActsAsRoot(t *testing.T, ann, admin *api.Client) {
	t.Helper()
	asRoot := func(c *api.Client) (string, error) {
		var out strings.Builder
		req := api.ExecRequest{System: "shop", Service: "db", User: "root", Command: []string{"id", "-u"}}
		_, err := c.Exec(t.Context(), req, api.ExecStreams{In: http.NoBody, Out: &out, Errors: io.Discard})
		return out.String(), err
	}
	await(t, time.Minute, func() string {
		if out, err := asRoot(admin); out != "0\n" {
			return fmt.Sprintf("the admin got %q, %v", out, err)
		}
		return ""
	})
	if out, err := asRoot(ann); api.CodeOf(err) != api.CodeDenied {
		t.Errorf("she ran a command as the node's root: %q, %v", out, err)
	}
}

// systemsSeen returns the systems of all events and reservations that a client is told of.
func systemsSeen(t *testing.T, c *api.Client) (seen []string) {
	t.Helper()
	ports, err := c.Ports(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range ports {
		seen = append(seen, r.System)
	}
	for e, err := range c.Events(t.Context(), api.EventQuery{Tail: -1}) {
		if err != nil {
			t.Fatal(err)
		}
		seen = append(seen, e.System)
	}
	slices.Sort(seen)
	return slices.Compact(seen)
}

// A login that arrives before the agent has opened its API is told to try again.
func TestLoginWhileTheAgentStarts(t *testing.T) {
	t.Parallel()
	key, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	request, err := cbor.Marshal(joinRequest{Person: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = new(Node).admit(t.Context(), key, request)
	if refused := new(mesh.Refused); !errors.As(err, &refused) || !refused.Retry {
		t.Fatalf("got %v, want a refusal that asks for another try", err)
	}
}
