package node

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// awaitAudit waits until the entries that a query selects, as lines of "WHO: WHAT (COUNT)", contain all the parts. It returns those lines.
func (n *testNode) awaitAudit(query api.EventQuery, parts ...string) (text string) {
	n.t.Helper()
	query.Audit = true
	await(n.t, time.Minute, func() string {
		text = ""
		for e, err := range n.Events(n.t.Context(), query) {
			testkit.Check(n.t, err)
			text += fmt.Sprintf("%s: %s (%d)\n", e.By, e.Summary, e.Count)
		}
		if i := slices.IndexFunc(parts, func(part string) bool { return !strings.Contains(text, part) }); i >= 0 {
			return fmt.Sprintf("the audit log lacks %q:\n%s", parts[i], text)
		}
		return ""
	})
	return text
}

func TestFailedRestoreIsNoGoodNews(t *testing.T) {
	t.Parallel()
	testkit.NeedOverlays(t)
	n, remote := tour{startNode(t, "n1", nil)}, t.TempDir()
	awaitRoles(t, n.testNode)
	n.deploy(`service "db" { type = "sqlite-database" }`, nil)
	status := func() api.BackupStatus {
		all, err := n.BackupStatus(t.Context(), "")
		n.must(all, err)
		return all[0]
	}
	if got := status(); got.Survival.Survives {
		t.Errorf("without any copy: %+v", got.Survival)
	}
	n.ask("POST /v1/recovery-key/confirm", `{"recovery_key": %q}`, n.field("text", n.ask("POST /v1/recovery-key", "")))
	n.ask("POST /v1/backup/remotes", `{"name": "far", "url": "file://%s"}`, remote)
	n.ask("POST /v1/backup/run", `{}`)
	n.ask("POST /v1/drills", `{"service": "db"}`)
	if got := status(); got.LastProven == nil || got.FailedDrill != nil || got.Survival.Copy != "backup on remote far" {
		t.Fatalf("after a drill: %+v, %+v", got, got.Survival)
	}

	// The node also writes to the remote in the background, which would make a deletion file by file fail.
	moveAway := func(dir string) { testkit.Check(t, os.Rename(dir, filepath.Join(t.TempDir(), "gone"))) }
	moveAway(filepath.Join(remote, "packs"))
	n.ask("POST /v1/drills", `{"service": "db"}`)
	if got := status(); got.LastProven != nil || got.LastOffsite != nil || got.FailedDrill == nil || got.Survival.Survives {
		t.Errorf("without the packs: %+v, %+v", got, got.Survival)
	}
	overview, err := n.Overview(t.Context(), true)
	if n.must(overview, err); !slices.ContainsFunc(overview.Problems, func(p api.Problem) bool { return p.Code == "drill_failed" && p.Backup }) {
		t.Errorf("%+v", overview.Problems)
	}
	if cost := overview.Systems[0].FailureCost; !strings.Contains(cost.Message, "only copy") {
		t.Errorf("the cost of a failure counts on the backup: %s", cost.Message)
	}
	moveAway(remote)
	n.ask("POST /v1/backup/run", `{}`)
	n.awaitAudit(api.EventQuery{Tail: -1}, "backup run: done", "drill db: done", "drill db: failed: remote far: ", "backup run: failed: remote far: ")

	n.ask("DELETE /v1/backup/remotes/far", "")
	if got := status(); got.LastProven != nil || got.FailedDrill != nil || got.Survival.Survives {
		t.Errorf("without the remote: %+v", got)
	}
}

func TestAuditFollowsWorkToItsEnd(t *testing.T) {
	t.Parallel()
	n := tour{startNodeWithSecret(t)}
	const job = "service %q {\n type = \"job\"\n %s\n run { command = [\"sh\", \"-c\", \"exit 3\"] }\n}\n"
	good := shellService("web", "exec sleep 1000") + fmt.Sprintf(job, "nightly", `schedule = "0 0 29 2 *"`)
	n.deploy(good, nil)
	n.awaitAudit(api.EventQuery{Tail: -1}, "deploy: done")
	n.submit(good+fmt.Sprintf(job, "migrate", ""), nil)
	if text := n.awaitAudit(api.EventQuery{Tail: -1}, "deploy: failed: it was rolled back: "); strings.Count(text, ": deploy: ") != 2 {
		t.Errorf("each deployment has one entry:\n%s", text)
	}
	await(t, time.Minute, func() string {
		req := api.PlanRequest{Kind: api.KindRun, Services: []string{"nightly"}}
		plan, err := n.Plan(t.Context(), req)
		if err == nil {
			_, err = n.Deploy(t.Context(), api.DeployRequest{PlanRequest: req, Proposal: "run", Base: plan.Base, Digest: plan.Digest})
		}
		if err != nil {
			return err.Error()
		}
		return ""
	})
	for _, script := range []string{"echo fine", "exit 4"} {
		n.must(n.Exec(t.Context(), api.ExecRequest{Service: "web", Command: []string{"/bin/sh", "-c", script}}, api.ExecStreams{In: http.NoBody, Out: io.Discard, Errors: io.Discard}))
	}
	n.awaitAudit(api.EventQuery{Tail: -1}, "run nightly: failed: job nightly: ", "exec web: done", "exec web: failed: exit code 4")
}

func TestAuditOfAUser(t *testing.T) {
	t.Parallel()
	n, ctx := startNodeWithSecret(t), t.Context()
	bob := n.logIn("bob", state.RoleReader)
	for _, name := range []string{"board", "ci"} {
		_, err := bob.CreateAPIToken(ctx, api.AccessTokenRequest{Name: name})
		testkit.Check(t, err)
	}
	for range 30 {
		if _, err := bob.RevealSecret(ctx, api.SecretRequest{Name: "db"}); api.CodeOf(err) != api.CodeDenied {
			t.Fatal(err)
		}
	}
	if got, err := n.RevokePersonAndList(ctx, "bob"); err != nil || !slices.Equal(got.APITokens, []string{"board", "ci"}) {
		t.Errorf("%+v, %v", got, err)
	}
	if text := n.awaitAudit(api.EventQuery{Tail: -1, Outcomes: "refused"}, "bob: reveal the secret db: refused: bob is reader", "(30)"); strings.Count(text, "\n") != 1 {
		t.Errorf("the refusals:\n%s", text)
	}
	text := n.awaitAudit(api.EventQuery{Tail: -1, Outcomes: "done,failed"}, "bob: log in with a new key, as reader", "bob: sign in with a login key, as reader: done (1)",
		"revoke the access of bob: done: it ended the API tokens board, ci")
	if strings.Contains(text, "refused") {
		t.Errorf("the changes:\n%s", text)
	}
	n.awaitAudit(api.EventQuery{Tail: 1, Search: "DB set"}, "set the secret db: done") // the oldest entry, so the search precedes the tail
}
