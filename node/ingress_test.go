package node

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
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
	n.ask("POST /v1/addresses", `{"address": "192.0.2.50", "floating": true, "systems": ["old"]}`)
	n.get("addresses")
	n.ask("DELETE /v1/addresses/192.0.2.50", "")
	n.keptRecords()

	invited, err := n.Invite(ctx, api.Invitation{Name: "neighbour", Role: "deployer", Systems: []string{api.DefaultSystem}})
	n.must(invited, err)
	entered, err := login.Contexts(n.t.TempDir()).Enter(ctx, "", "neighbour", n.mesh.Addr(), invited.Token)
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
	if _, err := neighbour.AddAddress(ctx, api.AddressRequest{Address: "192.0.2.51", Floating: true}); api.CodeOf(err) != api.CodeDenied {
		n.t.Errorf("an address: %v", err)
	}
	for system, want := range map[string]string{"kept": api.CodeDenied, api.DefaultSystem: api.CodeNotFound} {
		if _, err := neighbour.AdoptRecords(ctx, api.AdoptRequest{System: system, Host: "kept.test"}); api.CodeOf(err) != want {
			n.t.Errorf("adopting as %s: %v", system, err)
		}
	}
	if _, err := neighbour.SetMaintenance(ctx, api.MaintenanceRequest{Hosts: []string{"old.test"}}); api.CodeOf(err) != api.CodeNotFound {
		n.t.Errorf("maintenance: %v", err)
	}
}

// keptRecords publishes a host whose hook lists a foreign record.
func (n tour) keptRecords() {
	ctx := n.t.Context()
	n.must(n.SetDNSHook(ctx, api.DNSHook{Name: "list", Command: []string{"/bin/sh", "-c", "echo 192.0.2.99"}}))
	n.must(n.AddAddress(ctx, api.AddressRequest{Address: "192.0.2.1", Node: n.cfg.Name}))
	req := api.PlanRequest{Kind: api.KindDeploy, System: "kept", Files: map[string][]byte{"services.hcl": []byte(`
ingress "kept.test" {
  tls      = "off"
  redirect = "https://new.test"
  dns {
    provider = "hook"
    hook     = "list"
  }
}`)}}
	plan, err := n.Plan(ctx, req)
	n.must(plan, err)
	n.must(n.Deploy(ctx, api.DeployRequest{PlanRequest: req, Proposal: "kept", Base: plan.Base, Digest: plan.Digest}))
	await(n.t, time.Minute, func() string {
		if all, err := n.Ingresses(ctx, "kept"); err != nil || len(all) != 1 || len(all[0].Records[0].Records) != 1 {
			return fmt.Sprint(all, err)
		}
		return ""
	})
	n.get("ingress")
	n.ask("POST /v1/ingress/adopt", `{"system": "kept", "host": "Kept.test."}`)
}
