package node

import (
	"github.com/isonomia-mesh/isonomia/cli/login"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ingress publishes a host, of which a deployer of another system learns nothing.
func (n tour) ingress() {
	ctx := n.t.Context()
	req := api.PlanRequest{Kind: api.KindDeploy, System: "old", Files: map[string][]byte{"services.hcl": []byte(`
ingress "old.test" {
  tls      = "off"
  redirect = "https://new.test"
}`)}}
	plan, err := n.Plan(ctx, req)
	n.must(plan, err)
	n.must(n.Deploy(ctx, api.DeployRequest{PlanRequest: req, Proposal: "old", Base: plan.Base, Digest: plan.Digest}))
	n.get("watch?system=old&intent=1", "ingress", "ingress/log?all=true")
	n.ask("POST /v1/ingress/maintenance", `{"system": "old", "on": true}`)

	invited, err := n.Invite(ctx, api.Invitation{Name: "neighbour", Role: "deployer", Systems: []string{api.DefaultSystem}})
	n.must(invited, err)
	entered, err := login.Enter(ctx, n.t.TempDir(), "neighbour", n.mesh.Addr(), invited.Token)
	n.must(entered, err)
	defer entered.Close()
	neighbour := entered.Client()
	if listed, err := neighbour.Ingresses(ctx, ""); err != nil || len(listed) > 0 {
		n.t.Errorf("the list: %v, %v", listed, err)
	}
	for _, query := range []api.AccessLogQuery{{System: "old"}, {All: true}} {
		if _, err := neighbour.AccessLog(ctx, query); api.CodeOf(err) != api.CodeDenied {
			n.t.Errorf("%+v: %v", query, err)
		}
	}
	if _, err := neighbour.SetMaintenance(ctx, api.MaintenanceRequest{Hosts: []string{"old.test"}}); api.CodeOf(err) != api.CodeNotFound {
		n.t.Errorf("maintenance: %v", err)
	}
}
