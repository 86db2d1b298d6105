package node

import (
	"crypto/rand"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A plan can be deployed after other plans were made, but not after State has overtaken it.
func TestPlanHoldsUntilOvertaken(t *testing.T) {
	t.Parallel()
	leader := startNode(t, "n1", nil)
	other := startNode(t, "n2", leader)
	request := func(model string) api.PlanRequest {
		return api.PlanRequest{Kind: "deploy", Files: map[string][]byte{"services.hcl": []byte(model)}}
	}
	plan := func(req api.PlanRequest) api.DeployRequest {
		p, err := other.Plan(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return api.DeployRequest{PlanRequest: req, Proposal: rand.Text(), Base: p.Base, Digest: p.Digest}
	}
	const first = `service "a" { type = "echo" }` + "\n"
	other.deploy(first, nil)

	wanted := plan(request(first + `service "b" { type = "echo" }`))
	plan(request(first + `service "c" { type = "echo" }`))
	if _, err := other.Deploy(t.Context(), wanted); err != nil {
		t.Fatalf("after another person's plan: %v", err)
	}
	other.settled()
	if s := other.fsm.State(); len(s.ServiceInstances("default", "b")) != 1 || len(s.ServiceInstances("default", "c")) != 0 {
		t.Errorf("deployed is %+v", s.SystemInstances("default"))
	}

	overtaken := plan(request(first + `service "d" { type = "echo" }` + "\n" + `distribution { pin = { d = ["n2"] } }`))
	if _, err := leader.Drain(t.Context(), api.DrainRequest{Node: "n2"}); err != nil {
		t.Fatal(err)
	}
	if _, err := other.Deploy(t.Context(), overtaken); err == nil {
		t.Error("a plan for a node that was drained since is deployed")
	}

	_, err := other.Plan(t.Context(), request(`service "a" { type = "ech" }`))
	if api.CodeOf(err) != api.CodeInvalidModel {
		t.Errorf("a wrong model: %v", err)
	}
}
