package node

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

func TestRightsToAlerts(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, "n1", nil), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	denied := func(_ any, err error) {
		t.Helper()
		if api.CodeOf(err) != api.CodeDenied {
			t.Errorf("not refused: %v", err)
		}
	}
	silence := func(system string) api.SilenceRequest {
		return api.SilenceRequest{System: system, Code: "snapshot_bad", For: time.Hour}
	}
	for _, system := range []string{api.DefaultSystem, "other"} {
		req := api.PlanRequest{Kind: "deploy", System: system, Files: map[string][]byte{"services.hcl": []byte(`service "db" { type = "sqlite-database" }`)}}
		plan, err := n.Plan(ctx, req)
		must(plan, err)
		must(n.Deploy(ctx, api.DeployRequest{PlanRequest: req, Proposal: system, Base: plan.Base, Digest: plan.Digest}))
	}
	invited, err := n.Invite(ctx, api.Invitation{Name: "ann", Role: "deployer", Systems: []string{api.DefaultSystem}})
	must(invited, err)
	entered, err := login.Contexts(t.TempDir()).Enter(ctx, "", "ann", n.mesh.Addr(), invited.Token)
	must(entered, err)
	defer entered.Close()
	ann := entered.Client()

	receiver := api.ReceiverRequest{Name: "ops", Kind: "command", Endpoint: api.Endpoint{Command: []string{"/bin/true", "canary"}}}
	denied(ann.AddReceiver(ctx, receiver))
	must(n.AddReceiver(ctx, receiver))
	for _, system := range []string{"", "other"} {
		denied(ann.AddSilence(ctx, silence(system)))
		others, err := n.AddSilence(ctx, silence(system))
		must(others, err)
		denied(nil, ann.EndSilence(ctx, api.DefaultSystem, others.ID))
	}
	own, err := ann.AddSilence(ctx, silence(api.DefaultSystem))
	must(own, err)
	must(nil, ann.EndSilence(ctx, own.System, own.ID))
	if all, err := ann.Alerts(ctx); err != nil || len(all.Silences) != 1 || all.Silences[0].System != "" || own.By != "ann" {
		t.Errorf("she made %+v, and sees %+v, %v", own, all.Silences, err)
	}

	var audit string
	for e, err := range n.Events(ctx, api.EventQuery{Tail: -1, Audit: true}) {
		must(e, err)
		audit += e.By + ": " + e.Message + "\n"
	}
	contains(t, audit, "ann: alerts/receivers command ops: refused", "alerts/receivers command ops: done", "ann: alerts/silences snapshot_bad: done")
	if strings.Contains(audit, "canary") {
		t.Error(audit)
	}
}
